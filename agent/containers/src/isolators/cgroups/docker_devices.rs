//! The device filter and extra device nodes of DOCKER containers.

use std::fs::{self, Metadata};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_model::allocation::scalar;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::Cgroups;
use agent_shim::container::docker::DeviceNode;
use agent_shim::container::spec::Spec;
use protocol::v1::DeviceAccess;

use super::device_rule::{EVERYTHING, Rule};
use super::devices::Devices;
use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::docker::{REQUIRES_PRIVILEGED, reject};

#[derive(Debug)]
pub(crate) struct DockerDevices {
    cgroups: Option<Arc<Cgroups>>,
    allowed: Vec<DeviceAccess>,
    allows_privileged: bool,
    /// Whether `cgroups/devices` has filtered the container already.
    is_selected: bool,
    /// Whether `gpu/nvidia` replaces the whole filter of a container with GPUs, as it does on cgroups v2.
    is_replaced: bool,
    /// Created for the first DOCKER container.
    filter: OnceLock<Option<Devices>>,
}

impl DockerDevices {
    pub(crate) fn new(
        config: &Flags,
        cgroups: Option<&Arc<Cgroups>>,
        selected: &[IsolatorKind],
    ) -> Self {
        Self {
            cgroups: cgroups.cloned(),
            allowed: config.linux.allowed_devices().to_vec(),
            allows_privileged: config.docker.docker_allow_privileged,
            is_selected: selected.contains(&IsolatorKind::Devices),
            is_replaced: selected.contains(&IsolatorKind::Gpus)
                && cgroups.is_some_and(|it| it.is_unified()),
            filter: OnceLock::new(),
        }
    }

    fn filter(&self) -> Option<&Devices> {
        let create = || {
            Devices::without_consoles(self.cgroups.clone()?, &self.allowed)
                .inspect_err(|why| {
                    tracing::warn!(why, "cannot filter devices; DOCKER containers lose CAP_MKNOD");
                })
                .ok()
        };
        self.filter.get_or_init(create).as_ref()
    }

    /// Adds the requested devices to the spec, if they are allowed. Returns the rules that the filter lacks for them.
    pub(crate) fn authorize(
        &self,
        container: &Container,
        spec: &mut Spec,
    ) -> Result<Vec<Rule>, IsolateError> {
        let options = &container.settings.security;
        let filter = self.filter().filter(|_| container.parent_sandbox().is_none());
        let (mut nodes, mut rules) = (Vec::new(), Vec::new());
        for device in &options.devices {
            let failed =
                |why: &str| reject("device", format!("for {} {why}", device.source.display()));
            let found = find(&device.source, &device.target);
            if found.is_empty() {
                return Err(failed("matches no device"));
            }
            let requested = found.iter().map(|node| Rule::of_node(node, &device.access));
            rules.extend(requested.filter(|rule| !filter.is_some_and(|it| it.allows(rule))));
            if !rules.is_empty() && !self.allows_privileged {
                return Err(failed(&format!(
                    "{REQUIRES_PRIVILEGED}, or an entry in --allowed-devices"
                )));
            }
            nodes.extend(found);
        }
        if options.is_privileged {
            rules = EVERYTHING.to_vec();
            let all = find(Path::new("/dev"), Path::new("/dev"));
            nodes.extend(all.into_iter().filter(|node| node.path != Path::new("/dev/console")));
        }
        let is_replaced = self.is_replaced && scalar(&container.share.resources, "gpus") > 0.0;
        if !rules.is_empty() && (is_replaced || self.is_selected && filter.is_none()) {
            let key = if options.is_privileged { "privileged" } else { "device" };
            return Err(reject(
                key,
                "is not supported in nested containers, or together with GPUs on cgroups v2",
            ));
        }
        spec.docker.get_or_insert_default().devices = nodes;
        Ok(rules)
    }

    /// Grants the requested devices, and returns whether a filter denies the others.
    pub(crate) fn prepare(
        &self,
        container: &Container,
        spec: &mut Spec,
    ) -> Result<bool, IsolateError> {
        let rules = self.authorize(container, spec)?;
        let filter = self.filter().filter(|_| container.parent_sandbox().is_none());
        let Some(filter) = filter else { return Ok(self.is_selected) };
        if !self.is_selected {
            filter.prepare(container, spec)?;
        }
        if !rules.is_empty() {
            filter.grant(&container.id, &rules)?;
        }
        Ok(true)
    }
}

/// Lists the device at `source`, or the devices below it on the same filesystem.
fn find(source: &Path, target: &Path) -> Vec<DeviceNode> {
    let source =
        fs::canonicalize(source).ok().filter(|path| !path.is_dir() || path.starts_with("/dev"));
    source.and_then(|path| Some(walk(&path, &path.metadata().ok()?, target))).unwrap_or_default()
}

fn walk(source: &Path, metadata: &Metadata, target: &Path) -> Vec<DeviceNode> {
    if metadata.file_type().is_char_device() || metadata.file_type().is_block_device() {
        let (mode, number, group) = (metadata.mode(), metadata.rdev(), metadata.gid());
        return vec![DeviceNode { path: target.to_owned(), mode, number, group }];
    }
    let Some(Ok(entries)) = metadata.is_dir().then(|| fs::read_dir(source)) else {
        return Vec::new();
    };
    let nodes = entries.flatten().filter_map(|entry| {
        let child = entry.metadata().ok().filter(|child| child.dev() == metadata.dev())?;
        Some(walk(&entry.path(), &child, &target.join(entry.file_name())))
    });
    nodes.flatten().collect()
}

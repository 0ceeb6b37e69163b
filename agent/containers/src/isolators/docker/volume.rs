//! Isolator `docker/volume`: mounts local named volumes and the volumes of Docker plugins.
//!
//! A volume of a plugin, or a local one with options, is recorded as `<checkpoint dir>/<container>/<driver>/<name>` before
//! it is mounted, so that it is unmounted even if the agent crashes. Volume data is never deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::thread;

use agent_config::Flags;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::{directory_id, file};
use container_model::{LocalMount, NamedVolume};
use protocol::v1;
use serde_json::json;
use tokio::task::block_in_place;

use super::local_mount;
use super::plugin::Plugin;
use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::filesystem::linux::MountTarget;
use crate::storage::host_data::HostData;

/// Replaces `/` in the name of a record. Volume names contain no spaces.
const SLASH: &str = " ";
const LOCAL: &str = "local";
/// The symlink beside a local volume's data, whose target names the kind of tasks that has [claimed](claim) it.
const CLAIM: &str = "claim";

#[derive(Debug, Clone)]
pub(crate) struct DockerVolumes {
    local: PathBuf,
    records: PathBuf,
    plugin_dirs: Vec<PathBuf>,
    changes_owner: bool,
    data: HostData,
}

impl DockerVolumes {
    pub(crate) fn new(config: &Flags) -> Self {
        let (flags, work_dir) = (&config.docker, &config.work_dir);
        let mut records = work_dir.join(&flags.docker_volume_checkpoint_dir);
        if !records.starts_with(work_dir) {
            // The directory may be shared with other agents, or hold Mesos's records.
            records.push(directory_id::identity(work_dir).unwrap_or_else(|_| "agent".into()));
        }
        Self {
            local: work_dir.join(&flags.docker_volume_dir),
            records,
            plugin_dirs: flags.docker_plugin_dirs.clone(),
            changes_owner: flags.docker_volume_chown,
            data: HostData::new(work_dir),
        }
    }

    /// Creates the volume if it is missing, and returns its directory on the host. One that a service has used is not created again.
    pub(crate) async fn acquire(
        &self,
        container: &Container,
        volume: &NamedVolume,
    ) -> io::Result<PathBuf> {
        let container_id = container.id.as_str();
        let may_mount = container.has_root_authority && !container.message.is_confined;
        let is_service = container.message.is_typed && !container.message.is_job;
        let options: BTreeMap<_, _> = volume.options().collect();
        let driver = volume.driver.as_deref().unwrap_or_default();
        container_model::check_volume(&volume.name, driver, options.clone().into_iter()).map_err(
            |cause| match driver {
                "" => io::Error::other(cause),
                _ => io::Error::other(format!("{cause} (volume_driver '{driver}')")),
            },
        )?;
        if ["", LOCAL].contains(&driver) {
            let mount = LocalMount::parse(options.into_iter()).map_err(io::Error::other)?;
            return block_in_place(|| match mount {
                None => {
                    let directory = self.local.join(&volume.name);
                    let data = directory.join("_data");
                    if is_service {
                        self.data.check(&data)?;
                    }
                    let created = self.create_local(&volume.name)?;
                    claim(&directory, container)?;
                    if is_service {
                        self.data.remember(&data);
                    }
                    Ok(created)
                }
                Some(mount) if may_mount => self.mount_local(container_id, &volume.name, mount),
                Some(_) => Err(io::Error::other(
                    "the local driver's 'driver_options' require a DOCKER container with root authority",
                )),
            });
        }
        let plugin = Plugin::discover(&self.plugin_dirs, driver)?;
        let (name, record_name) = (&volume.name, volume.name.replace('/', SLASH));
        plugin.call("Plugin.Activate", &json!({})).await?;
        let existing = plugin.call("VolumeDriver.Get", &json!({ "Name": name })).await;
        if !existing.is_ok_and(|response| response["Volume"].is_object()) {
            plugin.call("VolumeDriver.Create", &json!({ "Name": name, "Opts": options })).await?;
        }
        let record = self.records.join(container_id).join(driver).join(record_name);
        fs::create_dir_all(&record)?;
        let mounted =
            plugin.call("VolumeDriver.Mount", &json!({ "Name": name, "ID": container_id })).await;
        if mounted.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput) {
            // A plugin that only counts mounts would release another container's.
            fs::remove_dir(record)?;
        }
        match mounted?["Mountpoint"].as_str().filter(|path| path.starts_with('/')) {
            Some(path) => block_in_place(|| fs::canonicalize(path)),
            None => Err(io::Error::other("the plugin returned no mount point")),
        }
    }

    fn create_local(&self, name: &str) -> io::Result<PathBuf> {
        fs::create_dir_all(&self.local)?;
        // The volume may hold setuid programs.
        DirBuilder::new().recursive(true).mode(0o700).create(self.local.join(name))?;
        let data = self.local.join(name).join("_data");
        fs::create_dir_all(&data)?;
        fs::canonicalize(data)
    }

    /// Mounts the filesystem of a local volume, unless another container has.
    fn mount_local(
        &self,
        container_id: &str,
        name: &str,
        mount: LocalMount<'_>,
    ) -> io::Result<PathBuf> {
        let name = local_mount::directory_name(name, mount);
        let data = self.create_local(&name)?;
        let lock = File::open(self.local.join(&name))?;
        lock.lock()?;
        fs::create_dir_all(self.records.join(container_id).join(LOCAL).join(name))?;
        local_mount::attach(&data, mount)?;
        Ok(data)
    }

    /// Unmounts the filesystem of a local volume, unless another container uses it.
    fn unmount_local(&self, container_id: &str, name: &str) -> io::Result<()> {
        let lock = File::open(self.local.join(name))?;
        lock.lock()?;
        let record = |id: &str| self.records.join(id).join(LOCAL).join(name);
        if names_in(&self.records).iter().all(|id| id == container_id || !record(id).exists()) {
            local_mount::detach(&self.local.join(name).join("_data"))?;
        }
        fs::remove_dir(record(container_id))
    }

    /// Unmounts a container's volumes. The record of a failed one stays for the next agent start.
    fn unmount_all(&self, container_id: &str) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (records, mut result) = (self.records.join(container_id), Ok(()));
        for driver in names_in(&records) {
            for name in names_in(&records.join(&driver)) {
                if driver == LOCAL {
                    result = result.and(self.unmount_local(container_id, &name));
                    continue;
                }
                let unmount = async {
                    let request = json!({ "Name": name.replace(SLASH, "/"), "ID": container_id });
                    Plugin::discover(&self.plugin_dirs, &driver)?
                        .call("VolumeDriver.Unmount", &request)
                        .await?;
                    fs::remove_dir(records.join(&driver).join(&name))
                };
                result = result.and(runtime.block_on(unmount));
            }
        }
        result.and_then(|()| fs::remove_dir_all(records))
    }

    /// Unmounts on a separate thread, so that a slow plugin delays no other container.
    fn unmount_in_background(&self, container_id: String) {
        let this = self.clone();
        let unmount = move || {
            if let Err(error) = this.unmount_all(&container_id) {
                tracing::warn!(container_id, %error, "cannot unmount Docker volumes; retrying at the next agent start");
            }
        };
        if let Err(error) = thread::Builder::new().spawn(unmount) {
            tracing::warn!(%error, "cannot start a thread to unmount Docker volumes");
        }
    }
}

impl Isolator for DockerVolumes {
    fn name(&self) -> &'static str {
        "docker/volume"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        for container_id in names_in(&self.records).into_iter().filter(|id| !known.contains(id)) {
            self.unmount_in_background(container_id);
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        for (volume, directory) in &container.docker_volumes {
            if let Some(user) = &spec.user
                && self.changes_owner
                && volume.mode == v1::volume::Mode::Rw
            {
                // Another container can replace the subpath of a volume with a symlink.
                let opened = file::open(directory).map_err(IsolateError::Refused)?;
                chown(file::proc_fd_path(&opened), Some(user.user), Some(user.group)).map_err(
                    |source| IsolateError::Io {
                        doing: format!("cannot change the owner of {}", directory.display()),
                        source,
                    },
                )?;
            }
            spec.no_new_privileges |= !spec.has_root_authority();
            MountTarget::new(&container.sandbox, &volume.container_path, volume.mode)
                .mount(directory, spec)?;
        }
        Ok(())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        if self.records.join(container_id).exists() {
            self.unmount_in_background(container_id.to_owned());
        }
        Ok(())
    }
}

/// Keeps the local volumes of namespaces apart from those of other frameworks, whose names the masters do not check.
///
/// A volume belongs to the kind of task that mounts it first. Root, and the definitions of administrators, can mount any.
fn claim(directory: &Path, container: &Container) -> io::Result<()> {
    // Only the masters send the typed form, whereas any framework can request confinement.
    let kind = match (container.message.is_typed, container.message.is_confined) {
        (true, true) => "a namespace",
        (false, _) if !container.has_root_authority => "the frameworks outside namespaces",
        _ => return Ok(()),
    };
    let link = directory.join(CLAIM);
    match symlink(kind, &link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => match fs::read_link(&link)? {
            owner if owner == Path::new(kind) => Ok(()),
            owner => Err(io::Error::other(format!(
                "it belongs to {}; use another name",
                owner.display()
            ))),
        },
        result => result,
    }
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

#[cfg(test)]
mod tests {
    use task_launch::LaunchMessage;

    use super::*;

    fn container(is_typed: bool, is_confined: bool, has_root_authority: bool) -> Container {
        let message = LaunchMessage { is_typed, is_confined, ..LaunchMessage::default() };
        Container { has_root_authority, message, ..Container::default() }
    }

    #[test]
    fn a_namespace_and_another_framework_share_no_local_volume() {
        let member = container(true, true, true);
        let frameworks = [container(false, false, false), container(false, true, false)];
        let administrators = [container(true, false, false), container(false, false, true)];
        for framework in &frameworks {
            for (first, second) in [(&member, framework), (framework, &member)] {
                let volume = tempfile::tempdir().expect("a temporary directory");
                for allowed in administrators.iter().chain([first, first]).chain(&administrators) {
                    claim(volume.path(), allowed).expect("allowed");
                }
                let error = claim(volume.path(), second).expect_err("rejected").to_string();
                assert!(error.starts_with("it belongs to"), "{error}");
            }
        }
    }
}

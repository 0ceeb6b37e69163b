//! Starts the successive tasks of a framework's [slot](agent_model::launch::TaskSlot) with one [`Setup`].
//!
//! Unlike an index, each task is a container with its own id, runtime directory and cgroups.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use task_slots::SHORT_INDEX;

use super::network;
use super::setup::Setup;
use crate::container::program::{self, Started};
use crate::container::spec::{Inode, Spec, inode};
use crate::runtime_directory::RuntimeDirectory;
use crate::switchboard::{Switchboard, connect};

/// What a shim keeps from one task of a framework to the next.
pub(crate) struct FrameworkSlot {
    /// The [common part](common_part) of its tasks' specs.
    common: Spec,
    network: Option<Inode>,
    /// The writable layer of its latest task, once that has succeeded.
    layer: Option<PathBuf>,
    /// Exists from its second task on, so that a single task pays for no template.
    setup: Option<Setup>,
    started_at: Instant,
}

impl FrameworkSlot {
    pub(crate) fn new(spec: &Spec) -> Self {
        let (common, network) = (common_part(spec), network_of(spec));
        Self { common, network, layer: None, setup: None, started_at: Instant::now() }
    }

    /// Returns whether a container can be its next task. The shim's confinement cannot be undone, and a template shows the
    /// interfaces of its network in `/sys`.
    pub(crate) fn admits(&self, spec: &Spec) -> bool {
        self.network == network_of(spec) && self.common == common_part(spec)
    }

    /// Starts its first task, or one that it [admits](Self::admits).
    pub(crate) fn start(
        &mut self,
        spec: &mut Spec,
        directory: &RuntimeDirectory,
    ) -> io::Result<(Started, Option<Switchboard>)> {
        self.started_at = Instant::now();
        let Some(layer) = self.layer.take() else {
            let (ends, switchboard) = connect(spec, directory, None)?;
            return Ok((program::start(spec, None, ends)?, switchboard));
        };
        let setup = match &mut self.setup {
            Some(setup) => setup.pass_to(spec, &layer).map(|()| setup)?,
            none => none.insert(Setup::new(spec)?),
        };
        let (ends, switchboard) = connect(spec, directory, setup.open_null(spec))?;
        Ok((setup.start(spec, ends)?, switchboard))
    }

    /// Discards the files of a task that has succeeded and left no process. Returns whether another task may follow it.
    pub(crate) fn succeeded(&mut self, spec: &Spec) -> bool {
        let Some(file_system) = &spec.file_system else { return false };
        let is_unused = |namespace: &Path| network::is_unused(namespace).unwrap_or(false);
        let discard = |setup: Option<&mut Setup>| {
            setup.map_or_else(|| file_system.discard_changes(), |setup| setup.renew(spec))
        };
        let is_clean = self.started_at.elapsed() < SHORT_INDEX
            && spec.network.as_deref().is_some_and(is_unused)
            && discard(self.setup.as_mut()).is_ok();
        self.layer = file_system.layer().filter(|_| is_clean).map(Path::to_owned);
        self.layer.is_some()
    }

    /// Returns, once, why its tasks have no template.
    pub(crate) fn take_failure(&mut self) -> Option<String> {
        self.setup.as_mut()?.take_failure()
    }
}

fn network_of(spec: &Spec) -> Option<Inode> {
    inode(File::open(spec.network.as_ref()?).ok()?)
}

/// Returns a spec without the fields that are applied again for each task. Any other field must be equal, also a future one.
fn common_part(spec: &Spec) -> Spec {
    Spec {
        program: None,
        arguments: Vec::new(),
        environment: Vec::new(),
        image_environment: Vec::new(),
        directory: PathBuf::new(),
        sandbox_inode: None,
        stored_log: None,
        cgroups: Vec::new(),
        tree: None,
        network: None,
        hostname: spec.hostname.as_ref().map(|_| String::new()),
        file_system: spec.file_system.as_ref().map(|it| it.without_own_paths(spec)),
        max_completion_ms: None,
        grace_ms: 0,
        ..spec.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::filesystem::FileSystem;
    use crate::container::image_root::{Backend, ImageRoot};

    fn spec(id: &str, layer: &str) -> Spec {
        let own = Path::new("/w").join(id);
        let (store, layers) = (PathBuf::from("/w/layers"), vec![layer.to_owned()]);
        let image =
            ImageRoot { store, layers, changes: own.join("root"), backend: Backend::Overlay };
        let mut file_system = FileSystem::of(image, Vec::new());
        file_system.bind(&own.join("sandbox"), Path::new("/mnt/sandbox"), false);
        file_system.bind(&own.join("cgroup"), Path::new("/sys/fs/cgroup"), true);
        file_system.bind_own_file(&own.join("hosts"), Path::new("/etc/hosts"));
        Spec {
            arguments: vec![id.to_owned()],
            hostname: Some(id.to_owned()),
            directory: own.join("sandbox"),
            cgroups: vec![own.join("cgroup/cgroup.procs")],
            file_system: Some(file_system),
            may_leave_slot: true,
            ..Spec::default()
        }
    }

    #[test]
    fn a_slot_admits_only_the_same_image_mounts_and_confinement() {
        let slot = FrameworkSlot::new(&spec("a", "base"));
        assert!(slot.admits(&spec("b", "base")));
        assert!(!slot.admits(&spec("b", "other")));
        assert!(!slot.admits(&Spec { no_new_privileges: true, ..spec("b", "base") }));
        assert!(
            !slot.admits(&Spec { network: Some("/proc/self/ns/net".into()), ..spec("b", "base") })
        );
        let mut with_volume = spec("b", "base");
        let file_system = with_volume.file_system.as_mut().expect("mounts");
        file_system.bind(Path::new("/srv"), Path::new("/data"), false);
        assert!(!slot.admits(&with_volume));
    }
}

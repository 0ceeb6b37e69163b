//! What a slot prepares once for all its further indexes: its cgroups, its mounts, and most of its confinement.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use agent_sys::file::proc_fd_path;
use nix::sched::{CloneFlags, setns};

use super::snapshot::{Snapshot, Stamp};
use crate::container::failure::context;
use crate::container::filesystem::FileSystem;
use crate::container::image_root::own_null;
use crate::container::namespaces;
use crate::container::program::{self, Started};
use crate::container::spec::Spec;
use crate::container::streams::ChildStreams;
use crate::container::template::Template;

/// After a template's first index has changed it, this many indexes mount everything themselves, which is cheaper than a
/// template for each.
const PAUSE_INDEXES: u32 = 32;

pub(super) struct Setup {
    /// The files through which a process enters the cgroups. The shim stays outside, where no limit, kill or freeze reaches
    /// it.
    cgroups: Vec<File>,
    /// The shim's PID namespace, if each index has another.
    pids: Option<File>,
    /// The private `/dev/null` of an image's standard input.
    null: Option<(OwnedFd, Stamp)>,
    mounts: Option<SharedMounts>,
    /// The number of indexes before the next template.
    pause: u32,
    /// Why the indexes have no template, although their spec allows one.
    failure: Option<String>,
}

/// A template, with the parts of it that an index can write to.
struct SharedMounts {
    template: Template,
    writable: Vec<Snapshot>,
    /// Whether an index has left it unchanged.
    was_reused: bool,
}

impl SharedMounts {
    fn build(spec: &Spec, ends: &ChildStreams) -> Result<Option<Self>, String> {
        let Some((template, writable)) = Template::build(spec, ends)? else { return Ok(None) };
        let writable = writable.into_iter().map(|directory| Snapshot::take(directory, &[]));
        let writable = writable.collect::<io::Result<Vec<_>>>();
        let writable = writable.map_err(context("cannot inspect the writable layer and /dev"))?;
        Ok(Some(Self { template, writable, was_reused: false }))
    }

    fn is_unchanged(&mut self, spec: &Spec) -> bool {
        self.writable.iter_mut().all(Snapshot::is_unchanged) && self.template.is_current(spec)
    }
}

impl Setup {
    pub(super) fn new(spec: &mut Spec) -> io::Result<Self> {
        let cgroups = open_cgroups(spec)?;
        let mut pids = None;
        // Afterwards, such a shim runs only containers with the same confinement.
        if spec.has_own_pids {
            pids = Some(File::open("/proc/self/ns/pid")?);
            program::confine_shim(spec).map_err(io::Error::other)?;
        }
        Ok(Self { cgroups, pids, null: None, mounts: None, pause: 0, failure: None })
    }

    /// Passes the setup to a framework's next task, which has its own cgroups. `layer` is its predecessor's writable layer.
    pub(super) fn pass_to(&mut self, spec: &mut Spec, layer: &Path) -> io::Result<()> {
        self.cgroups = open_cgroups(spec)?;
        spec.is_shim_confined = self.pids.is_some();
        // An overlay stays usable when the parent of its upper and work directories is renamed.
        let move_layer = |own: &Path| {
            fs::create_dir_all(own.parent().unwrap_or(own)).and_then(|()| fs::rename(layer, own))
        };
        let own = spec.file_system.as_ref().and_then(FileSystem::layer);
        if self.mounts.is_some() && own.is_some_and(|own| move_layer(own).is_ok()) {
            return self.renew(spec);
        }
        self.mounts = None;
        Ok(())
    }

    /// Discards what the last index has changed in its root filesystem.
    pub(super) fn renew(&mut self, spec: &Spec) -> io::Result<()> {
        if let Some(mut mounts) = self.mounts.take() {
            if mounts.is_unchanged(spec) {
                self.mounts = Some(SharedMounts { was_reused: true, ..mounts });
                return Ok(());
            }
            self.pause = if mounts.was_reused { 0 } else { PAUSE_INDEXES };
        }
        spec.file_system.as_ref().map_or(Ok(()), FileSystem::discard_changes)
    }

    /// Returns, once, why it has no template although the spec allows one.
    pub(super) fn take_failure(&mut self) -> Option<String> {
        self.failure.take().map(|cause| format!("cannot share its mounts: {cause}"))
    }

    /// Opens the standard input of an image's next index. Returns `None` if that needs the ordinary `/dev/null`.
    pub(super) fn open_null(&mut self, spec: &Spec) -> Option<OwnedFd> {
        if !spec.file_system.as_ref().is_some_and(FileSystem::is_image) {
            return None;
        }
        if !self.null.as_mut().is_some_and(|(node, stamp)| stamp.is_unchanged(node.as_fd())) {
            let node = own_null().ok()?;
            let stamp = Stamp::take(node.as_fd(), Path::new("")).ok()?;
            self.null = Some((node, stamp));
        }
        // A duplicate would share its flags with earlier indexes.
        let path = proc_fd_path(&self.null.as_ref()?.0);
        File::options().read(true).write(true).open(path).ok().map(OwnedFd::from)
    }

    /// Starts the index that `spec` describes.
    pub(super) fn start(&mut self, spec: &Spec, ends: ChildStreams) -> io::Result<Started> {
        if self.mounts.is_none() {
            match self.pause.checked_sub(1) {
                Some(left) => self.pause = left,
                None => self.build(spec, &ends)?,
            }
        }
        self.leave_pid_namespace()?;
        program::join_new_keyring();
        program::start_own(spec, ends, &|ends: &ChildStreams| self.enter(spec, ends))
    }

    fn build(&mut self, spec: &Spec, ends: &ChildStreams) -> io::Result<()> {
        self.leave_pid_namespace()?;
        match SharedMounts::build(spec, ends) {
            Ok(None) => self.pause = u32::MAX,
            Ok(mounts) => self.mounts = mounts,
            Err(failure) => {
                (self.pause, self.failure) = (u32::MAX, Some(failure));
                self.renew(spec)?;
            }
        }
        Ok(())
    }

    /// Allows a new PID namespace. The previous one ended with its init process.
    fn leave_pid_namespace(&self) -> nix::Result<()> {
        self.pids.as_ref().map_or(Ok(()), |own| setns(own, CloneFlags::CLONE_NEWPID))
    }

    /// Moves this process into the cgroups and the new namespaces of an index.
    fn enter(&self, spec: &Spec, ends: &ChildStreams) -> Result<(), String> {
        for mut entry_file in &self.cgroups {
            entry_file.write_all(b"0").map_err(context("cannot join a cgroup"))?;
        }
        program::set_attributes(spec)?;
        match &self.mounts {
            Some(mounts) => mounts.template.enter(spec),
            None => namespaces::enter(spec, ends, None),
        }
    }
}

fn open_cgroups(spec: &Spec) -> io::Result<Vec<File>> {
    spec.cgroups.iter().map(|file| File::options().write(true).open(file)).collect()
}

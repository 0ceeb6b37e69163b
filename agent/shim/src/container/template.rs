//! The mount namespace of an image container, of which each index of a task slot gets a copy.
//!
//! A template is set up like a container. Then the mounts that belong to one index are detached: `/proc`, `/dev/mqueue`,
//! the sandbox, every tmpfs of the spec, and what is mounted below those. Each index mounts them again.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;

use agent_sys::capabilities::SYS_ADMIN;
use agent_sys::file::open;
use agent_sys::kernel;
use agent_sys::root::Root;
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::sethostname;

use super::failure::context;
use super::filesystem::Division;
use super::init;
use super::kernel_files::protect_kernel_files;
use super::namespaces::{self, find_proc_mounts, mount_proc};
use super::spec::{Inode, Spec};
use super::streams::ChildStreams;

const PROC: &str = "/proc";

pub(crate) struct Template {
    mounts: File,
    network: Option<File>,
    division: Division,
    /// The host files that its mounts show.
    sources: Vec<Option<Inode>>,
}

impl Template {
    /// Builds a template, and returns it with the directories in which an index can change it: `/dev` and the writable
    /// layer. Returns `None`, having changed nothing, if the container cannot have one. After an error, the writable layer
    /// may have been used.
    pub(crate) fn build(
        spec: &Spec,
        ends: &ChildStreams,
    ) -> Result<Option<(Self, [OwnedFd; 2])>, String> {
        // With that capability, an index could change the options of the shared filesystems.
        let is_confined = spec.has_own_pids && spec.ipc.is_none() && !spec.may_hold(SYS_ADMIN);
        let Some(file_system) = spec.file_system.as_ref().filter(|_| is_confined) else {
            return Ok(None);
        };
        // A volume that contains a proc mount shows the processes of its own container there.
        let mut proc_mounts = Vec::new();
        if file_system.has_user_chosen_mounts() {
            let found =
                find_proc_mounts().map_err(context("cannot list the host's proc mounts"))?;
            proc_mounts.extend(found.into_iter().map(|(path, _)| path));
        }
        let Some(division) = file_system.divide(spec, &proc_mounts) else { return Ok(None) };
        let sources = file_system.shared_sources(&division, spec);
        let network = spec.network.as_ref().map(File::open).transpose();
        let network = network.map_err(context("cannot open the container's network namespace"))?;

        let set_up = || -> Result<(File, OwnedFd), String> {
            init::enter_new(spec, ends)?;
            let mounts = File::open("/proc/self/ns/mnt");
            let mounts = mounts.map_err(context("cannot open the mount namespace"))?;
            file_system.detach_own(&division)?;
            Ok((mounts, open(Path::new("/dev"))?))
        };
        init::unshare_pid_namespace().map_err(context("cannot create a PID namespace"))?;
        let mut result = Err("the process that mounts the image was killed".to_owned());
        kernel::run_single_threaded(|| result = set_up())
            .map_err(context("cannot start a process"))?;
        let (mounts, devices) = result?;
        let layer =
            Root::open(&division.layer).map_err(context("cannot open the writable layer"))?;
        let writable = [devices, layer.into()];
        Ok(Some((Self { mounts, network, division, sources }, writable)))
    }

    /// Returns whether a new container would mount the same host files.
    pub(crate) fn is_current(&self, spec: &Spec) -> bool {
        let file_system = spec.file_system.as_ref();
        file_system.is_some_and(|it| it.shared_sources(&self.division, spec) == self.sources)
    }

    /// Does what [`namespaces::enter`] does, in the first process of a new PID namespace.
    pub(crate) fn enter(&self, spec: &Spec) -> Result<(), String> {
        let file_system = spec.file_system.as_ref().ok_or("the container has no mounts")?;
        let sources = file_system.open_own(&self.division, spec)?;
        if let Some(network) = &self.network {
            setns(network, CloneFlags::CLONE_NEWNET)
                .map_err(context("cannot enter the network namespace"))?;
        }
        setns(&self.mounts, CloneFlags::CLONE_NEWNS)
            .map_err(context("cannot enter the mount template"))?;
        unshare(namespaces::own(spec)).map_err(context("cannot create namespaces"))?;
        if let Some(name) = &spec.hostname {
            sethostname(name).map_err(context("cannot set the hostname"))?;
        }
        let root = Root::open(Path::new("/")).map_err(context("cannot open the image's root"))?;
        mount_proc(&open(Path::new(PROC))?, None)?;
        if let Some(docker) = &spec.docker {
            // The network namespace has kept its values.
            docker.apply_sysctls(|file| !file.starts_with("/proc/sys/net"))?;
        }
        protect_kernel_files(&root, PROC)?;
        file_system.attach_own(&self.division, (&root, sources), spec)
    }
}

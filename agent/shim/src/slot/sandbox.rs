//! Creates the sandbox of a slot's next index where a task of its own would have it, and points the spec to it.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};

use agent_model::sandbox_layout::LATEST;
use agent_sys::file;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::symlinkat;
use task_slots::{INDEX_VARIABLE, task_of_index};

use super::mount_points::MountPoints;
use crate::container::spec::{Spec, inode};

/// The sandboxes `<executors>/<task>/runs/<container>` of one slot. They all have its container's id, so the garbage
/// collector retains them while it runs.
pub(super) struct Sandboxes {
    /// Only the agent's user can change this directory, and those below it down to the sandboxes.
    executors: OwnedFd,
    executors_path: String,
    container: String,
    /// The task id of the index that the spec describes.
    task: String,
    /// The positions of the variables that depend on the index.
    variables: Vec<usize>,
    mount_points: MountPoints,
}

impl Sandboxes {
    /// Call it before the first index starts.
    pub(super) fn beside(spec: &Spec) -> io::Result<Self> {
        let invalid = || io::Error::other("the sandbox is not that of a command task");
        let sandbox = spec.directory.to_str().ok_or_else(invalid)?;
        let parts: Vec<&str> = sandbox.rsplitn(4, '/').collect();
        let [container, "runs", task, executors] = parts[..] else { return Err(invalid()) };
        // Chronos's form of the id has other separators.
        let chronos_task = task.replace('~', ":");
        let variables = spec.environment.iter().enumerate();
        let variables = variables.filter(|(_, (name, value))| {
            name == INDEX_VARIABLE || value.contains(task) || *value == chronos_task
        });
        Ok(Self {
            executors: file::open(Path::new(executors)).map_err(io::Error::other)?,
            executors_path: executors.to_owned(),
            container: container.to_owned(),
            mount_points: MountPoints::of(&spec.directory)?,
            task: task.to_owned(),
            variables: variables.map(|(position, _)| position).collect(),
        })
    }

    /// Creates the sandbox of an index, and returns its output files. Fails if the index has one already.
    pub(super) fn create(&mut self, spec: &mut Spec, index: u32) -> io::Result<[OwnedFd; 2]> {
        let (task, executors) = (task_of_index(&self.task, index), &self.executors);
        let runs = format!("{task}/runs");
        let own = format!("{runs}/{}", self.container);
        for (directory, mode) in [(&task, 0o777), (&runs, 0o777), (&own, 0o755)] {
            mkdirat(executors, directory.as_str(), Mode::from_bits_truncate(mode))?;
        }
        symlinkat(self.container.as_str(), executors, format!("{runs}/{LATEST}").as_str())?;
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let sandbox = openat(executors, own.as_str(), flags, Mode::empty())?;
        let flags = OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_CREAT | OFlag::O_EXCL;
        let (flags, mode) = (flags | OFlag::O_CLOEXEC, Mode::from_bits_truncate(0o644));
        let stdout = openat(&sandbox, "stdout", flags, mode)?;
        let stderr = openat(&sandbox, "stderr", flags, mode)?;
        self.mount_points.create(&sandbox)?;
        if let Some(owner) = &spec.user {
            // The directory is last: its owner could replace the files.
            for file in [&stdout, &stderr, &sandbox] {
                fchown(file, Some(owner.user), Some(owner.group))?;
            }
        }
        spec.sandbox_inode = inode(&sandbox);
        let path = PathBuf::from(format!("{}/{own}", self.executors_path));
        self.point(spec, (task, index), path);
        Ok([stdout, stderr])
    }

    fn point(&mut self, spec: &mut Spec, (task, index): (String, u32), sandbox: PathBuf) {
        for position in &self.variables {
            let (name, value) = &mut spec.environment[*position];
            *value = if *name == INDEX_VARIABLE {
                index.to_string()
            } else if value.contains(&self.task) {
                value.replace(&self.task, &task)
            } else {
                task_of_index(value, index)
            };
        }
        if let Some(file_system) = &mut spec.file_system {
            file_system.move_bind(&spec.directory, &sandbox);
        }
        (spec.directory, self.task) = (sandbox, task);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_gets_the_sandbox_and_variables_of_a_task_of_its_own() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let executors = temporary.path().canonicalize().expect("a path");
        let spec_of = |index: &str| {
            let task = format!("job~1.{index}");
            let directory = executors.join(&task).join("runs/c");
            let variables = [
                ("MESOS_SANDBOX", directory.display().to_string()),
                ("MESOS_TASK_ID", task),
                ("mesos_task_id", format!("job:1.{index}")),
                (INDEX_VARIABLE, index.to_owned()),
                ("OTHER", "1".to_owned()),
            ];
            let environment = variables.map(|(name, value)| (name.to_owned(), value)).into();
            Spec { environment, directory, ..Spec::default() }
        };
        let mut spec = spec_of("1");
        std::fs::create_dir_all(spec.directory.join("mount/point")).expect("created");
        let mut sandboxes = Sandboxes::beside(&spec).expect("opened");
        for index in [10, 2] {
            sandboxes.create(&mut spec, index).expect("created");
            assert!(spec.directory.join("mount/point").is_dir());
            assert_eq!(Spec { sandbox_inode: None, ..spec.clone() }, spec_of(&index.to_string()));
            assert!(executors.join(format!("job~1.{index}/runs/latest/stderr")).is_file());
        }
        assert!(sandboxes.create(&mut spec, 10).is_err(), "an index starts once");
    }
}

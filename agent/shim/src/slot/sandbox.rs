//! Gives each index of a slot a sandbox where a task of its own would have it, and points the spec to it.
//!
//! If an index succeeds and leaves no file, its output moves to the [archive](crate::output_archive). Its sandbox is then
//! renamed for the next index, or removed.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use agent_model::sandbox_layout::LATEST;
use agent_sys::impersonate::Credentials;
use agent_sys::private_directory;
use agent_sys::{disk_space, file, remove};
use nix::fcntl::{OFlag, openat, renameat};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::{getegid, geteuid, symlinkat};
use task_slots::{INDEX_VARIABLE, task_of_index};

use super::mount_points::MountPoints;
use super::outputs::Output;
use super::snapshot::Snapshot;
use crate::container::spec::{Spec, inode};
use crate::output_archive::{self, Header, OUTPUTS, Writer};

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
    archive: Writer,
    /// The user and group of the sandboxes.
    owner: (u32, u32),
    /// The user that traverses the private directory of each task.
    admitted: Option<u32>,
    /// The sandbox of `task`, unless it stays in any case.
    current: Option<Sandbox>,
}

/// A sandbox as it was before its index started.
struct Sandbox {
    index: u32,
    /// Everything but the outputs.
    snapshot: Snapshot,
    outputs: [Output; 2],
}

impl Sandboxes {
    /// Call it before the first index starts.
    pub(super) fn beside(spec: &Spec) -> io::Result<Self> {
        let invalid = || io::Error::other("the sandbox is not that of a command task");
        let sandbox = spec.directory.to_str().ok_or_else(invalid)?;
        let parts: Vec<&str> = sandbox.rsplitn(4, '/').collect();
        let [container, "runs", task, executors] = parts[..] else { return Err(invalid()) };
        let (archive, index) =
            output_archive::locate(Path::new(executors), task).ok_or_else(invalid)?;
        // Chronos's form of the id has other separators.
        let chronos_task = task.replace('~', ":");
        let variables = spec.environment.iter().enumerate();
        let variables = variables.filter(|(_, (name, value))| {
            name == INDEX_VARIABLE || value.contains(task) || *value == chronos_task
        });
        let mount_points = MountPoints::of(&spec.directory)?;
        let root = file::open(&spec.directory).map_err(io::Error::other)?;
        let [stdout, stderr] = OUTPUTS.map(|name| Output::open(&root, name));
        let outputs = [stdout?, stderr?];
        let first = Sandbox { index, snapshot: Snapshot::take(root, &OUTPUTS)?, outputs };
        // Beside it and the link, the task may have the sandbox of an earlier container.
        let is_alone = fs::read_dir(format!("{executors}/{task}/runs"))?.count() <= 2;
        let of_agent = || (geteuid().as_raw(), getegid().as_raw());
        Ok(Self {
            executors: file::open(Path::new(executors)).map_err(io::Error::other)?,
            executors_path: executors.to_owned(),
            container: container.to_owned(),
            mount_points,
            task: task.to_owned(),
            variables: variables.map(|(position, _)| position).collect(),
            archive: Writer::new(archive),
            owner: spec.user.as_ref().map_or_else(of_agent, |it| (it.user, it.group)),
            admitted: spec.other_user().filter(|_| spec.traverses_sandbox_parents()),
            current: is_alone.then_some(first),
        })
    }

    /// Provides the sandbox of an index, after the previous one has succeeded. Fails if the index has one already, or the
    /// disk is almost out of bytes or inodes.
    pub(super) fn advance(&mut self, spec: &mut Spec, index: u32) -> io::Result<()> {
        disk_space::check(0, &self.executors)?;
        let (task, owner) = (task_of_index(&self.task, index), spec.user.as_ref());
        let sandbox = match self.retire(&spec.directory) {
            Some(unchanged) => self.reuse(Sandbox { index, ..unchanged }, &task, owner)?,
            None => self.create(index, &task, owner)?,
        };
        spec.sandbox_inode = inode(&sandbox.snapshot.root);
        self.current = Some(sandbox);
        let path = format!("{}/{task}/runs/{}", self.executors_path, self.container);
        self.point(spec, (task, index), PathBuf::from(path));
        Ok(())
    }

    /// Ends the use of the last index's sandbox, after that index has succeeded.
    pub(super) fn finish(&mut self, spec: &Spec) {
        if self.retire(&spec.directory).is_some() {
            self.remove(&self.task);
        }
    }

    /// Removes the sandbox of an index that could not start.
    pub(super) fn abandon(&mut self) {
        self.current = None;
        self.remove(&self.task);
    }

    /// Archives the output of a successful index that has left no file. Returns its sandbox if that is as good as new, and
    /// removes it otherwise. A sandbox with files stays, and so does one that cannot be archived.
    fn retire(&mut self, path: &Path) -> Option<Sandbox> {
        let mut sandbox = self.current.take()?;
        let is_unchanged = sandbox.snapshot.is_unchanged();
        if !is_unchanged && !self.mount_points.are_all_of(path) {
            return None;
        }
        let (stdout, printed) = sandbox.outputs[0].read(&sandbox.snapshot.root)?;
        let (stderr, errors) = sandbox.outputs[1].read(&sandbox.snapshot.root)?;
        let ended_at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let (user, group) = self.owner;
        let header =
            Header { index: sandbox.index, user, group, ended_at, files: [stdout, stderr] };
        self.archive.add(&(header, [printed, errors])).ok()?;
        if !is_unchanged {
            self.remove(&self.task);
        }
        is_unchanged.then_some(sandbox)
    }

    /// Removes a task's directory. It is renamed first, so that a reader finds all of it or nothing.
    fn remove(&self, task: &str) {
        let doomed = format!("{task}-removed");
        if renameat(&self.executors, task, &self.executors, doomed.as_str()).is_ok() {
            // The garbage collector removes the rest.
            let _ = remove::remove(&Path::new(&self.executors_path).join(doomed));
        }
    }

    fn reuse(
        &self,
        mut sandbox: Sandbox,
        task: &str,
        owner: Option<&Credentials>,
    ) -> io::Result<Sandbox> {
        // This fails if the task has a sandbox.
        let renamed = renameat(&self.executors, self.task.as_str(), &self.executors, task);
        renamed.inspect_err(|_| self.remove(&self.task))?;
        let mut is_renewed = false;
        for output in &mut sandbox.outputs {
            is_renewed |=
                output.renew(&sandbox.snapshot.root, owner).inspect_err(|_| self.remove(task))?;
        }
        if is_renewed {
            sandbox.snapshot = Snapshot::take(sandbox.snapshot.root, &OUTPUTS)?;
        }
        Ok(sandbox)
    }

    fn create(&self, index: u32, task: &str, owner: Option<&Credentials>) -> io::Result<Sandbox> {
        let (executors, runs) = (&self.executors, format!("{task}/runs"));
        let own = format!("{runs}/{}", self.container);
        for (directory, mode) in
            [(task, private_directory::MODE), (runs.as_str(), 0o777), (own.as_str(), 0o755)]
        {
            mkdirat(executors, directory, Mode::from_bits_truncate(mode))?;
        }
        if let Some(user) = self.admitted {
            private_directory::admit(&Path::new(&self.executors_path).join(task), user)?;
        }
        symlinkat(self.container.as_str(), executors, format!("{runs}/{LATEST}").as_str())?;
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let root = openat(executors, own.as_str(), flags, Mode::empty())?;
        let [stdout, stderr] = OUTPUTS.map(|name| Output::create(&root, name, owner));
        let outputs = [stdout?, stderr?];
        self.mount_points.create(&root)?;
        if let Some(owner) = owner {
            // The directory is last: its owner could replace the files.
            fchown(&root, Some(owner.user), Some(owner.group))?;
        }
        Ok(Sandbox { index, snapshot: Snapshot::take(root, &OUTPUTS)?, outputs })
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
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn spec_of(executors: &Path, index: u32) -> Spec {
        let task = format!("job~1.{index}");
        let directory = executors.join(&task).join("runs/c");
        let variables = [
            ("MESOS_SANDBOX", directory.display().to_string()),
            ("MESOS_TASK_ID", task),
            ("mesos_task_id", format!("job:1.{index}")),
            (INDEX_VARIABLE, index.to_string()),
            ("OTHER", "1".to_owned()),
        ];
        let environment = variables.map(|(name, value)| (name.to_owned(), value)).into();
        Spec { environment, directory, ..Spec::default() }
    }

    fn open_slot(executors: &Path) -> (Spec, Sandboxes) {
        let spec = spec_of(executors, 1);
        fs::create_dir_all(spec.directory.join("mount/point")).expect("created");
        symlink("c", spec.directory.with_file_name(LATEST)).expect("linked");
        for name in OUTPUTS {
            fs::write(spec.directory.join(name), "").expect("written");
        }
        let sandboxes = Sandboxes::beside(&spec).expect("opened");
        (spec, sandboxes)
    }

    #[test]
    fn an_index_gets_the_sandbox_and_variables_of_a_task_of_its_own() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let executors = temporary.path().canonicalize().expect("a path");
        let (mut spec, mut sandboxes) = open_slot(&executors);
        for index in [10, 2] {
            sandboxes.advance(&mut spec, index).expect("created");
            assert!(spec.directory.join("mount/point").is_dir());
            assert_eq!(Spec { sandbox_inode: None, ..spec.clone() }, spec_of(&executors, index));
            assert!(executors.join(format!("job~1.{index}/runs/latest/stderr")).is_file());
            fs::write(spec.directory.join("result"), "").expect("written");
        }
        assert!(sandboxes.advance(&mut spec, 10).is_err(), "it has a sandbox");
    }

    /// Runs `work` as a slot's first and second index, which leave a directory unless their `stdout` is `archived`.
    fn check(work: fn(&Path) -> io::Result<()>, archived: Option<&str>) {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let executors = temporary.path().canonicalize().expect("a path");
        let (mut spec, mut sandboxes) = open_slot(&executors);
        let mode = |spec: &Spec| spec.directory.metadata().expect("a sandbox").permissions().mode();
        let original = mode(&spec);
        work(&spec.directory).expect("the first index");
        sandboxes.advance(&mut spec, 2).expect("advanced");
        assert!(sandboxes.mount_points.are_all_of(&spec.directory));
        assert_eq!(mode(&spec) & 0o755, original & 0o755);
        assert_eq!(fs::read_to_string(spec.directory.join("stdout")).expect("read"), "");
        work(&spec.directory).expect("the second index");
        sandboxes.finish(&spec);
        for task in ["job~1.1", "job~1.2"] {
            let (archive, index) = output_archive::locate(&executors, task).expect("an index");
            let record = output_archive::read(&archive, index).expect("read");
            let expected = archived.map(|text| text.as_bytes().to_vec());
            assert_eq!(record.map(|(_, [stdout, _])| stdout), expected);
        }
        let directories = fs::read_dir(&executors).expect("listed").count();
        assert_eq!(directories, if archived.is_some() { 1 } else { 2 });
    }

    #[test]
    fn only_an_index_that_leaves_a_file_leaves_a_directory() {
        check(|_| Ok(()), Some(""));
        check(|it| fs::write(it.join("stdout"), "text"), Some("text"));
        check(|it| fs::set_permissions(it, fs::Permissions::from_mode(0o700)), Some(""));
        check(|it| fs::write(it.join("stdout"), vec![0_u8; 100_000]), None);
        check(|it| fs::write(it.join("empty"), ""), None);
        check(|it| fs::create_dir(it.join("mount/other")), None);
        let replace = |it: &Path| {
            fs::write(it.join("other"), "text")?;
            fs::rename(it.join("other"), it.join("stdout"))
        };
        check(replace, None);
    }
}

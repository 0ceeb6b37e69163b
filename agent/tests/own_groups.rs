//! Tests of limits that an operator sets directly in a container's cgroups. Requires root.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskRunning};

use crate::support::cgroups::can_be_had;
use crate::support::containers::sandbox;
use crate::support::{FakeMaster, connected, poll, skip, task};

const CGROUPS: &str = "/sys/fs/cgroup";
/// How many huge pages the machine may make when somebody wants one.
const SPARE: &str = "/proc/sys/vm/nr_overcommit_hugepages";

/// The cgroup of a running task in a subsystem, whose hierarchy is at `mount` if it has one.
async fn group_of(master: &FakeMaster, id: &str, mount: &Path, subsystem: &str) -> PathBuf {
    let status = master.wait_state(id, TaskRunning).await;
    let pid = status.container_status.and_then(|it| it.executor_pid).expect("a process");
    let entered = fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("a process");
    let place = |name: &str| {
        let mut lines = entered.lines().filter_map(|line| Some(line.split_once(':')?.1));
        lines.find_map(|line| line.strip_prefix(&format!("{name}:/")))
    };
    let own = place(subsystem).map(|place| mount.join(subsystem).join(place));
    own.unwrap_or_else(|| Path::new(CGROUPS).join(place("").expect("a cgroup")))
}

/// A task that succeeds in something, and tries again once `go` is there.
fn trying_twice(script: &str, go: &Path) -> v1::TaskInfo {
    let wait = format!("while [ ! -e {} ]; do sleep 0.01; done", go.display());
    task("tries", &format!("{script} || exit 9; touch done; {wait}; {script}"))
}

/// Has the task try again under this limit, and gives back what it says.
async fn try_within(limit: (PathBuf, &str), master: &FakeMaster, work: &Path, go: &Path) -> String {
    let sandbox = sandbox(work, "tries");
    poll("the first try", || sandbox.join("done").exists().then_some(()));
    fs::write(&limit.0, limit.1).expect("a limit");
    fs::write(go, "").expect("written");
    let status = master.wait_state("tries", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 1");
    fs::read_to_string(sandbox.join("stderr")).expect("what it says")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_has_no_processors_but_those_that_an_operator_leaves_it() {
    let all = sched_getaffinity(Pid::from_raw(0)).expect("processors");
    let all: Vec<usize> = (0..CpuSet::count()).filter(|it| all.is_set(*it) == Ok(true)).collect();
    let [left, .., taken] = all[..] else { return skip("requires two CPUs") };
    if !can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let go = work.path().join("go");
    let (master, _agent) =
        connected(work.path(), &["--isolation=cgroups/all,cgroups/cpuset"]).await;
    master.launch(trying_twice(&format!("taskset -c {taken} true"), &go)).await;
    let group = group_of(&master, "tries", Path::new(CGROUPS), "cpuset").await;
    let limit = (group.join("cpuset.cpus"), &*left.to_string());
    let said = try_within(limit, &master, work.path(), &go).await;
    assert!(said.contains("Invalid argument"), "{said}");
}

/// What a machine needs for huge pages, until the test ends.
struct HugePages {
    directory: tempfile::TempDir,
    spare: String,
}

impl HugePages {
    /// Errors say what is missing.
    fn new() -> Result<Self, String> {
        let spare = fs::read_to_string(SPARE).map_err(|error| format!("{SPARE}: {error}"))?;
        fs::write(SPARE, "8").map_err(|error| format!("{SPARE}: {error}"))?;
        let directory = tempfile::tempdir().expect("a temporary directory");
        let this = Self { directory, spare };
        for path in [this.pages(), this.cgroups().join("hugetlb")] {
            fs::create_dir_all(path).expect("made");
        }
        let mount = |path: &Path, kind: &str, options| {
            let mounted = mount(Some(kind), path, Some(kind), MsFlags::empty(), options);
            mounted.map_err(|error| format!("cannot mount {kind}: {error}"))
        };
        mount(&this.pages(), "hugetlbfs", None)?;
        if !Path::new(CGROUPS).join("cgroup.controllers").exists() {
            // few machines have it among the others
            mount(&this.cgroups().join("hugetlb"), "cgroup", Some("hugetlb"))?;
            for hierarchy in fs::read_dir(CGROUPS).expect("cgroups").flatten() {
                // its own is there already
                let _ = symlink(hierarchy.path(), this.cgroups().join(hierarchy.file_name()));
            }
        }
        let page = this.pages().join("page");
        let made = Command::new("fallocate").args(["-l", "2M"]).arg(&page).status();
        let is_made = made.is_ok_and(|status| status.success());
        let _ = fs::remove_file(page);
        if is_made { Ok(this) } else { Err("the machine has no huge page left".to_owned()) }
    }

    fn pages(&self) -> PathBuf {
        self.directory.path().join("pages")
    }

    fn cgroups(&self) -> PathBuf {
        self.directory.path().join("cgroups")
    }
}

impl Drop for HugePages {
    fn drop(&mut self) {
        let hierarchy = self.cgroups().join("hugetlb");
        let left = ["-mindepth", "1", "-depth", "-type", "d", "-delete"];
        let _ = Command::new("find").arg(&hierarchy).args(left).status();
        for mounted in [hierarchy, self.pages()] {
            let _ = umount2(&mounted, MntFlags::MNT_DETACH);
        }
        let _ = fs::write(SPARE, &self.spare);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_has_no_more_huge_pages_than_an_operator_leaves_it() {
    if !can_be_had() {
        return;
    }
    let huge = match HugePages::new() {
        Ok(huge) => huge,
        Err(why) => return skip(&why),
    };
    let work = tempfile::tempdir().expect("a temporary directory");
    let go = work.path().join("go");
    let mut flags = vec!["--isolation=cgroups/all,cgroups/hugetlb".to_owned()];
    if huge.cgroups().join("memory").exists() {
        flags.push(format!("--cgroups_hierarchy={}", huge.cgroups().display()));
    }
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let (master, _agent) = connected(work.path(), &flags).await;
    let page = huge.pages().join("page").display().to_string();
    let script = format!("(fallocate -l 2M {page} && rm {page})");
    master.launch(trying_twice(&script, &go)).await;
    let group = group_of(&master, "tries", &huge.cgroups(), "hugetlb").await;
    let files = ["hugetlb.2MB.limit_in_bytes", "hugetlb.2MB.max"].map(|file| group.join(file));
    let file = files.into_iter().find(|file| file.exists()).expect("a limit of huge pages");
    let said = try_within((file, "0"), &master, work.path(), &go).await;
    assert!(said.contains("No space left on device"), "{said}");
}

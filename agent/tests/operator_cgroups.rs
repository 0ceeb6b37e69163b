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

use crate::support::cgroups::is_available;
use crate::support::containers::sandbox;
use crate::support::{FakeMaster, connected, poll, skip, task};

const CGROUPS: &str = "/sys/fs/cgroup";
/// The number of huge pages that the kernel may allocate on demand.
const OVERCOMMIT: &str = "/proc/sys/vm/nr_overcommit_hugepages";

/// Returns a running task's cgroup for a subsystem. A v1 hierarchy is looked up under `mount`.
async fn group_of(master: &FakeMaster, id: &str, mount: &Path, subsystem: &str) -> PathBuf {
    let status = master.wait_state(id, TaskRunning).await;
    let pid = status.container_status.and_then(|it| it.executor_pid).expect("a process");
    let entered = fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("a process");
    let path_of = |name: &str| {
        let mut lines = entered.lines().filter_map(|line| Some(line.split_once(':')?.1));
        lines.find_map(|line| line.strip_prefix(&format!("{name}:/")))
    };
    let own = path_of(subsystem).map(|path_of| mount.join(subsystem).join(path_of));
    own.unwrap_or_else(|| Path::new(CGROUPS).join(path_of("").expect("a cgroup")))
}

/// Builds a task that runs `script` successfully, then runs it again once `go` exists.
fn trying_twice(script: &str, go: &Path) -> v1::TaskInfo {
    let wait = format!("while [ ! -e {} ]; do sleep 0.01; done", go.display());
    task("tries", &format!("{script} || exit 9; touch done; {wait}; {script}"))
}

/// Sets a limit, triggers the second run and returns its standard error.
async fn try_within(limit: (PathBuf, &str), master: &FakeMaster, work: &Path, go: &Path) -> String {
    let sandbox = sandbox(work, "tries");
    poll("the first try", || sandbox.join("done").exists().then_some(()));
    fs::write(&limit.0, limit.1).expect("a limit");
    fs::write(go, "").expect("written");
    let status = master.wait_state("tries", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 1");
    fs::read_to_string(sandbox.join("stderr")).expect("stderr")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_restrict_the_cpuset_of_a_task() {
    let all = sched_getaffinity(Pid::from_raw(0)).expect("processors");
    let all: Vec<usize> = (0..CpuSet::count()).filter(|it| all.is_set(*it) == Ok(true)).collect();
    let [allowed, .., excluded] = all[..] else { return skip("requires two CPUs") };
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let go = work.path().join("go");
    let (master, _agent) =
        connected(work.path(), &["--isolation=cgroups/all,cgroups/cpuset"]).await;
    master.launch(trying_twice(&format!("taskset -c {excluded} true"), &go)).await;
    let group = group_of(&master, "tries", Path::new(CGROUPS), "cpuset").await;
    let limit = (group.join("cpuset.cpus"), &*allowed.to_string());
    let text = try_within(limit, &master, work.path(), &go).await;
    assert!(text.contains("Invalid argument"), "{text}");
}

/// Host setup for huge pages, undone on drop.
struct HugePages {
    directory: tempfile::TempDir,
    overcommit: String,
}

impl HugePages {
    /// Sets up huge pages, or returns the missing requirement.
    fn new() -> Result<Self, String> {
        let overcommit =
            fs::read_to_string(OVERCOMMIT).map_err(|error| format!("{OVERCOMMIT}: {error}"))?;
        fs::write(OVERCOMMIT, "8").map_err(|error| format!("{OVERCOMMIT}: {error}"))?;
        let directory = tempfile::tempdir().expect("a temporary directory");
        let this = Self { directory, overcommit };
        for path in [this.pages(), this.cgroups().join("hugetlb")] {
            fs::create_dir_all(path).expect("created");
        }
        let mount = |path: &Path, kind: &str, options| {
            let mounted = mount(Some(kind), path, Some(kind), MsFlags::empty(), options);
            mounted.map_err(|error| format!("cannot mount {kind}: {error}"))
        };
        mount(&this.pages(), "hugetlbfs", None)?;
        if !Path::new(CGROUPS).join("cgroup.controllers").exists() {
            // Few hosts mount this hierarchy by default.
            mount(&this.cgroups().join("hugetlb"), "cgroup", Some("hugetlb"))?;
            for hierarchy in fs::read_dir(CGROUPS).expect("cgroups").flatten() {
                // The `hugetlb` entry already exists.
                let _ = symlink(hierarchy.path(), this.cgroups().join(hierarchy.file_name()));
            }
        }
        let page = this.pages().join("page");
        let made = Command::new("fallocate").args(["-l", "2M"]).arg(&page).status();
        let is_made = made.is_ok_and(|status| status.success());
        let _ = fs::remove_file(page);
        if is_made { Ok(this) } else { Err("the host has no free huge page".to_owned()) }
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
        let allowed = ["-mindepth", "1", "-depth", "-type", "d", "-delete"];
        let _ = Command::new("find").arg(&hierarchy).args(allowed).status();
        for mounted in [hierarchy, self.pages()] {
            let _ = umount2(&mounted, MntFlags::MNT_DETACH);
        }
        let _ = fs::write(OVERCOMMIT, &self.overcommit);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_limit_the_huge_pages_of_a_task() {
    if !is_available() {
        return;
    }
    let huge = match HugePages::new() {
        Ok(huge) => huge,
        Err(cause) => return skip(&cause),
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
    let text = try_within((file, "0"), &master, work.path(), &go).await;
    assert!(text.contains("No space left on device"), "{text}");
}

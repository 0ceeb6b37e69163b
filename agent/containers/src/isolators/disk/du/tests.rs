//! Tests of disk usage scans on real directories.

use agent_model::launch::Process;
use agent_sys::process::ProcessExt;

use super::*;

fn volume(id: &str, megabytes: f64) -> v1::Resource {
    let persistence = v1::resource::disk_info::Persistence { id: id.into(), ..Default::default() };
    let disk = v1::resource::DiskInfo { persistence: Some(persistence), ..Default::default() };
    let reservation =
        v1::resource::ReservationInfo { role: Some("r".into()), ..Default::default() };
    v1::Resource {
        disk: Some(disk),
        reservations: vec![reservation],
        ..v1::Resource::scalar("disk", megabytes)
    }
}

#[test]
fn a_quota_is_for_the_sandbox_or_a_volume() {
    let (plain, memory) = (v1::Resource::scalar("disk", 10.0), v1::Resource::scalar("mem", 7.0));
    let all = [plain.clone(), volume("v", 5.0), memory, plain, volume("v", 5.0)];
    let quotas = quotas(&all, Path::new("/w"));
    let found = quotas.iter().map(|(path, quota)| (path.to_str(), quota.bytes / MEBIBYTE));
    assert_eq!(found.collect::<Vec<_>>(), [(Some(""), 20), (Some("/w/volumes/roles/r/v"), 5)]);
}

/// The task and its executor each have a volume.
#[tokio::test]
async fn executor_volumes_are_scanned_with_one_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let all = [volume("task", 1.0), volume("executor", 1.0), v1::Resource::scalar("disk", 9.0)];
    for (directory, size) in [("task", 100_000), ("executor", 200_000)] {
        let path = work.path().join("volumes/roles/r").join(directory);
        std::fs::create_dir_all(&path).expect("created");
        std::fs::write(path.join("file"), vec![1; size]).expect("written");
    }
    let disk = Disk::new(work.path().into(), work.path().into(), Duration::ZERO, false);
    let share = |resources: &[v1::Resource]| Allocation {
        resources: resources.to_vec(),
        ..Allocation::default()
    };
    disk.set_share("e", &share(&all));
    disk.set_share("e.a", &share(&[]));
    disk.set_share("e.b", &share(&all[..1]));
    let sandbox = tempfile::tempdir().expect("a temporary directory");
    for (id, expected) in [("e.a", 1), ("e.b", 1)] {
        assert_eq!(disk.scan_when_queued(id, sandbox.path(), false).await, None);
        let volumes = disk.quotas(id).into_values().filter(|quota| quota.disk.is_some());
        assert_eq!(volumes.count(), expected, "{id}");
    }
    let mut statistics = v1::ResourceStatistics::default();
    disk.usage("e", &[], &mut statistics);
    assert_eq!(statistics.disk_limit_bytes, Some(9 * MEBIBYTE));
    let reported = statistics.disk_statistics.iter().map(|it| {
        let id = it.persistence.as_ref().map(|persistence| persistence.id.as_str());
        (id, it.used_bytes.unwrap_or_default() / 100_000)
    });
    assert_eq!(reported.collect::<Vec<_>>(), [(None, 0), (Some("executor"), 2), (Some("task"), 1)]);
}

/// An executor `e` with a 2 MB quota, of which its task `e.a` has 1 MB.
struct Group {
    work: tempfile::TempDir,
    disk: Disk,
}

impl Group {
    fn new() -> Self {
        let work = tempfile::tempdir().expect("a temporary directory");
        let disk = Disk::new(work.path().into(), work.path().into(), Duration::ZERO, true);
        let group = Self { work, disk };
        group.set_quota("e", Some(2.0));
        group.set_quota("e.a", Some(1.0));
        group.write("a", 0);
        group
    }

    fn set_quota(&self, id: &str, megabytes: Option<f64>) {
        let resources = megabytes.map(|it| v1::Resource::scalar("disk", it)).into_iter();
        self.disk
            .set_share(id, &Allocation { resources: resources.collect(), ..Allocation::default() });
    }

    fn sandbox(&self, task: &str) -> PathBuf {
        self.work.path().join("e/containers").join(task)
    }

    fn write(&self, task: &str, megabytes: usize) {
        std::fs::create_dir_all(self.sandbox(task)).expect("created");
        std::fs::write(self.sandbox(task).join("file"), vec![1; megabytes << 20]).expect("written");
    }

    /// Runs `meanwhile` during a scan, and checks the quota in MB that the scan reports as exceeded.
    fn check(&self, id: &str, meanwhile: impl FnOnce(), expected: Option<u64>) {
        let (growth, quotas) = (self.disk.growth(id), self.disk.quotas(id));
        let paths = quotas.into_iter().map(|(path, quota)| (path, Some(quota))).collect();
        meanwhile();
        let sandbox = if id == "e" { self.work.path().join("e") } else { self.sandbox("a") };
        let found = self.disk.scan(id, &sandbox, paths, growth).map(|it| it.resource);
        assert_eq!(found, expected.map(|limit_mb| LimitedResource::Disk { limit_mb }), "{id}");
    }
}

/// The task also terminates before the scan ends.
#[test]
fn a_task_added_during_a_scan_raises_the_executors_quota() {
    let group = Group::new();
    let add_and_remove_task = || {
        group.set_quota("e", Some(6.0));
        group.write("b", 3);
        group.set_quota("e", Some(2.0));
    };
    group.check("e", add_and_remove_task, None);
    group.check("e", || (), Some(2));
}

#[test]
fn a_task_added_during_a_scan_raises_the_groups_quota() {
    for megabytes in [Some(4.0), None] {
        let group = Group::new();
        let add_task = || {
            group.set_quota("e", Some(2.0 + megabytes.unwrap_or(0.0)));
            group.set_quota("e.b", megabytes);
            group.write("b", 3);
        };
        group.check("e.a", add_task, None);
    }
}

#[test]
fn added_tasks_do_not_raise_another_tasks_quota() {
    let group = Group::new();
    group.write("a", 3);
    group.check("e.a", || group.set_quota("e", Some(200.0)), Some(1));
}

#[test]
fn files_of_terminated_tasks_are_subtracted_once() {
    let group = Group::new();
    group.write("b", 0);
    group.check("e.a", || (), None);
    group.set_quota("e.b", Some(4.0));
    group.write("b", 3);
    group.disk.release("e.b");
    group.check("e.a", || (), None);
    group.write("b", 6);
    group.check("e.a", || (), Some(2));
}

/// This process acts as the container's shim and holds the file open.
#[test]
fn a_deleted_file_counts_at_most_its_size_after_the_walk() {
    let group = Group::new();
    let directory = RuntimeDirectory(group.work.path().join("e.a"));
    std::fs::create_dir(&directory.0).expect("created");
    let this_process = Process::find(std::process::id() as i32).expect("this process");
    directory.claim(&this_process, false).expect("claimed");
    group.write("a", 3);
    let (sandbox, path) = (group.sandbox("a"), group.sandbox("a").join("file"));
    let file = std::fs::File::options().write(true).open(&path).expect("opened");
    std::fs::remove_file(path).expect("deleted");
    for megabytes in [3, 1] {
        let scan = Scan::new(&group.disk, "e.a", &sandbox, false);
        let counted = scan.at(Path::new(""));
        file.set_len(megabytes * MEBIBYTE).expect("cut");
        assert_eq!(scan.measure(counted).expect("measured").bytes / MEBIBYTE, megabytes);
    }
}

#[test]
fn the_limitation_states_usage_and_quota() {
    let check = |bytes, is_complete, expected: Option<&str>| {
        let limitation = exceeded(10 * MEBIBYTE, &DiskUsage { bytes, is_complete });
        assert_eq!(limitation.map(|it| it.message).as_deref(), expected);
    };
    check(10 * MEBIBYTE, true, None);
    check(10 * MEBIBYTE + 1, true, Some("Disk usage (11MB) exceeds quota (10MB)"));
    let text =
        "Disk usage cannot be measured against the quota (10MB): the directory tree is too deep";
    check(0, false, Some(text));
    let tiny = exceeded(1000, &DiskUsage { bytes: 4096, is_complete: true }).expect("too much");
    assert_eq!(tiny.message, "Disk usage (4096B) exceeds quota (1000B)");
}

#[test]
fn a_client_container_does_not_lift_the_quota_of_its_default_executor() {
    let isolator = Disk::new("/run".into(), "/work".into(), Duration::ZERO, true);
    for (id, text) in [("pod", "disk:10"), ("pod.task", "disk:4")] {
        let resources = protocol::resource::parse(text, "*").expect("resources");
        isolator.set_share(id, &Allocation { resources, ..Allocation::default() });
    }
    let before = isolator.growth("pod");
    let parent = Some(agent_model::launch::ParentExecutor::default());
    isolator.register(&Container { id: "pod.client".to_owned(), parent, ..Container::default() });
    let (quotas, path) = (isolator.quotas("pod.task"), Path::new(EXECUTOR));
    let limit = isolator.limit("pod.task", path, &quotas[path], before);
    assert_eq!(limit, Some(10 * MEBIBYTE));
}

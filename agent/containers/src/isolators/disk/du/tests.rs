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

/// A task has one volume, its executor another.
#[tokio::test]
async fn volumes_of_an_executor_are_looked_at_with_one_of_its_tasks() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let all = [volume("task", 1.0), volume("executor", 1.0), v1::Resource::scalar("disk", 9.0)];
    for (directory, size) in [("task", 100_000), ("executor", 200_000)] {
        let place = work.path().join("volumes/roles/r").join(directory);
        std::fs::create_dir_all(&place).expect("made");
        std::fs::write(place.join("file"), vec![1; size]).expect("written");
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
        assert_eq!(disk.look_in_turn(id, sandbox.path(), false).await, None);
        let volumes = disk.quotas(id).into_values().filter(|quota| quota.disk.is_some());
        assert_eq!(volumes.count(), expected, "{id}");
    }
    let mut statistics = v1::ResourceStatistics::default();
    disk.usage("e", &[], &mut statistics);
    assert_eq!(statistics.disk_limit_bytes, Some(9 * MEBIBYTE));
    let told = statistics.disk_statistics.iter().map(|it| {
        let id = it.persistence.as_ref().map(|persistence| persistence.id.as_str());
        (id, it.used_bytes.unwrap_or_default() / 100_000)
    });
    assert_eq!(told.collect::<Vec<_>>(), [(None, 0), (Some("executor"), 2), (Some("task"), 1)]);
}

/// An executor `e` with a task `e.a` in it, which has 1 MB of the 2 that they have together.
struct Group {
    work: tempfile::TempDir,
    disk: Disk,
}

impl Group {
    fn new() -> Self {
        let work = tempfile::tempdir().expect("a temporary directory");
        let disk = Disk::new(work.path().into(), work.path().into(), Duration::ZERO, true);
        let group = Self { work, disk };
        group.give("e", Some(2.0));
        group.give("e.a", Some(1.0));
        group.write("a", 0);
        group
    }

    fn give(&self, id: &str, megabytes: Option<f64>) {
        let resources = megabytes.map(|it| v1::Resource::scalar("disk", it)).into_iter();
        self.disk
            .set_share(id, &Allocation { resources: resources.collect(), ..Allocation::default() });
    }

    fn sandbox(&self, task: &str) -> PathBuf {
        self.work.path().join("e/containers").join(task)
    }

    fn write(&self, task: &str, megabytes: usize) {
        std::fs::create_dir_all(self.sandbox(task)).expect("made");
        std::fs::write(self.sandbox(task).join("file"), vec![1; megabytes << 20]).expect("written");
    }

    /// The megabytes that a look finds overstepped, during which this happens.
    fn check(&self, id: &str, meanwhile: impl FnOnce(), expected: Option<u64>) {
        let (gained, quotas) = (self.disk.gained(id), self.disk.quotas(id));
        let places = quotas.into_iter().map(|(place, quota)| (place, Some(quota))).collect();
        meanwhile();
        let sandbox = if id == "e" { self.work.path().join("e") } else { self.sandbox("a") };
        let found = self.disk.look(id, &sandbox, places, gained).map(|it| it.resource);
        assert_eq!(found, expected.map(|limit_mb| LimitedResource::Disk { limit_mb }), "{id}");
    }
}

/// It has even gone again by the end of the look.
#[test]
fn what_a_task_writes_that_comes_during_a_look_is_not_too_much() {
    let group = Group::new();
    let come_and_go = || {
        group.give("e", Some(6.0));
        group.write("b", 3);
        group.give("e", Some(2.0));
    };
    group.check("e", come_and_go, None);
    group.check("e", || (), Some(2));
}

#[test]
fn nor_is_it_for_a_group_whatever_the_task_has_asked_for() {
    for megabytes in [Some(4.0), None] {
        let group = Group::new();
        let come = || {
            group.give("e", Some(2.0 + megabytes.unwrap_or(0.0)));
            group.give("e.b", megabytes);
            group.write("b", 3);
        };
        group.check("e.a", come, None);
    }
}

#[test]
fn a_task_has_no_more_for_others_that_come() {
    let group = Group::new();
    group.write("a", 3);
    group.check("e.a", || group.give("e", Some(200.0)), Some(1));
}

#[test]
fn what_a_task_has_left_is_measured_after_its_end() {
    let group = Group::new();
    group.write("b", 0);
    group.check("e.a", || (), None);
    group.give("e.b", Some(4.0));
    group.write("b", 3);
    group.disk.release("e.b");
    group.check("e.a", || (), None);
    group.write("b", 6);
    group.check("e.a", || (), Some(2));
}

/// This process is the container's shim, and holds the file.
#[test]
fn a_deleted_file_counts_for_no_more_than_it_has_after_the_walk() {
    let group = Group::new();
    let directory = RuntimeDirectory(group.work.path().join("e.a"));
    std::fs::create_dir(&directory.0).expect("made");
    let us = Process::find(std::process::id() as i32).expect("this process");
    directory.claim(&us, false).expect("claimed");
    group.write("a", 3);
    let (sandbox, path) = (group.sandbox("a"), group.sandbox("a").join("file"));
    let file = std::fs::File::options().write(true).open(&path).expect("opened");
    std::fs::remove_file(path).expect("deleted");
    for megabytes in [3, 1] {
        let look = Scan::new(&group.disk, "e.a", &sandbox, false);
        let counted = look.at(Path::new(""));
        file.set_len(megabytes * MEBIBYTE).expect("cut");
        assert_eq!(look.measure(counted).expect("measured").bytes / MEBIBYTE, megabytes);
    }
}

#[test]
fn too_much_is_told_in_numbers() {
    let check = |bytes, is_whole, expected: Option<&str>| {
        let limitation = exceeded(10 * MEBIBYTE, &DiskUsage { bytes, is_whole });
        assert_eq!(limitation.map(|it| it.message).as_deref(), expected);
    };
    check(10 * MEBIBYTE, true, None);
    check(10 * MEBIBYTE + 1, true, Some("Disk usage (11MB) exceeds quota (10MB)"));
    let text =
        "Disk usage cannot be measured against the quota (10MB): the directory tree is too deep";
    check(0, false, Some(text));
    let tiny = exceeded(1000, &DiskUsage { bytes: 4096, is_whole: true }).expect("too much");
    assert_eq!(tiny.message, "Disk usage (4096B) exceeds quota (1000B)");
}

#[test]
fn a_client_container_does_not_lift_the_quota_of_its_default_executor() {
    let isolator = Disk::new("/run".into(), "/work".into(), Duration::ZERO, true);
    for (id, text) in [("pod", "disk:10"), ("pod.task", "disk:4")] {
        let resources = protocol::resource::parse(text, "*").expect("resources");
        isolator.set_share(id, &Allocation { resources, ..Allocation::default() });
    }
    let before = isolator.gained("pod");
    let parent = Some(agent_model::launch::ParentExecutor::default());
    isolator.announce(&Container { id: "pod.client".to_owned(), parent, ..Container::default() });
    let (quotas, place) = (isolator.quotas("pod.task"), Path::new(EXECUTOR));
    let limit = isolator.limit("pod.task", place, &quotas[place], before);
    assert_eq!(limit, Some(10 * MEBIBYTE));
}

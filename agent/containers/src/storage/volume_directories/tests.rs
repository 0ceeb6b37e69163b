//! Tests of the creation and deletion of volume directories.

use std::os::unix::fs::MetadataExt;

use agent_sys::remove::remove;

use super::*;

struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Self {
        let work = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(work.path().join("meta")).expect("created");
        let fixture = Self(work);
        // An agent first starts without volumes.
        fixture.agent(&[]);
        fixture
    }

    fn volume(id: &str) -> Volume {
        let disk = DiskSource::Shared("disk".into());
        Volume { role: "r".to_owned(), id: id.to_owned(), disk }
    }

    fn file(&self, id: &str) -> PathBuf {
        Self::volume(id).directory(self.0.path()).join("file")
    }

    /// Starts a new agent with these desired volumes.
    fn agent(&self, desired: &[(&str, u64)]) -> Arc<VolumeDirectories> {
        let agent = Arc::new(VolumeDirectories::new(self.0.path()));
        agent.set_desired(desired.iter().map(|(id, since)| (Self::volume(id), *since)).collect());
        agent.disks().iter().for_each(|disk| agent.reconcile(disk));
        agent
    }

    /// Reconciles, checks which of `a` and `b` still have a file, and then writes one to each volume.
    fn check(&self, desired: &[(&str, u64)], left: &[&str]) {
        let agent = self.agent(desired);
        let has_file = ["a", "b"].into_iter().filter(|id| self.file(id).exists());
        assert_eq!(has_file.collect::<Vec<_>>(), left);
        for (id, _) in desired {
            let (directory, _) = agent.find(&Self::volume(id)).expect("found");
            fs::write(directory.join("file"), "x").expect("written");
        }
    }
}

#[test]
fn volumes_begin_empty_and_stay_until_they_are_destroyed() {
    let fixture = Fixture::new();
    fixture.check(&[("a", 1)], &[]);
    fixture.check(&[("a", 1), ("b", 2)], &["a"]);
    // A restart changes nothing.
    fixture.check(&[("a", 1), ("b", 2)], &["a", "b"]);
    // `a` is destroyed and created again.
    fixture.check(&[("a", 3), ("b", 2)], &["b"]);
    fixture.check(&[("a", 3)], &["a"]);
    assert!(!fixture.file("b").exists());
    // Without a list, no generation is recorded.
    fixture.check(&[("a", 0), ("b", 0)], &["a"]);
    fixture.check(&[("a", 0), ("b", 0)], &["a", "b"]);
    let work = fixture.0.path();
    for is_corrupt in [true, false] {
        forget(work).expect("forgotten");
        if is_corrupt {
            fs::write(work.join(FILE), "").expect("written");
        }
        fixture.check(&[("a", 0), ("b", 2)], &["a", "b"]);
    }
    // If the list cannot be written, the next agent must not trust the stale one.
    let draft = work.join("meta/volumes.new");
    fs::remove_file(&draft).and_then(|()| fs::create_dir(draft)).expect("created");
    fixture.check(&[("a", 7), ("b", 2)], &["b"]);
    fixture.check(&[("a", 7), ("b", 2)], &["a", "b"]);
}

#[test]
fn a_recreated_volume_is_empty_even_if_the_list_is_lost() {
    let fixture = Fixture::new();
    if fsetxattr(
        File::open(&fixture.0).expect("opened"),
        GENERATION_XATTR,
        b"x",
        XattrFlags::empty(),
    )
    .is_err()
    {
        return agent_sys::testing::skip(
            "requires root, and a file system with extended attributes",
        );
    }
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    forget(fixture.0.path()).expect("forgotten");
    let agent = fixture.agent(&[("a", 3), ("b", 2)]);
    for (id, is_kept) in [("a", false), ("b", true)] {
        agent.find(&Fixture::volume(id)).expect("found");
        assert_eq!(fixture.file(id).exists(), is_kept, "{id}");
    }
}

#[test]
fn undestroyed_data_is_set_aside_for_a_new_volume() {
    let fixture = Fixture::new();
    fixture.check(&[("a", 1)], &[]);
    // The checkpoint is discarded.
    forget(fixture.0.path()).expect("forgotten");
    fixture.check(&[], &["a"]);
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    let kept = fs::read_dir(fixture.0.path().join("disk/volumes/roles/r")).expect("listed");
    let kept =
        kept.flatten().filter(|it| it.file_name().to_string_lossy().starts_with(".unknown-"));
    let kept = kept.inspect(|it| assert_eq!(it.metadata().expect("there").mode() & 0o777, 0o700));
    let kept = kept.map(|it| fs::read(it.path().join("a/file")).expect("read"));
    assert_eq!(kept.collect::<Vec<_>>(), [b"x"]);
}

#[test]
fn volumes_are_deleted_on_a_disk_that_is_mounted_among_them() {
    let fixture = Fixture::new();
    let roles = fixture.0.path().join("disk/volumes/roles");
    fs::create_dir_all(&roles).expect("created");
    let (kind, flags) = (Some("tmpfs"), nix::mount::MsFlags::empty());
    if nix::mount::mount(kind, &roles, kind, flags, None::<&str>).is_err() {
        return agent_sys::testing::skip("requires permission to mount");
    }
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    fixture.check(&[("a", 3)], &[]);
    remove(&roles).expect("unmounted");
}

#[test]
fn failed_creation_is_retried_for_the_first_task() {
    let fixture = Fixture::new();
    let obstacle = fixture.0.path().join("disk");
    fs::write(&obstacle, "").expect("written");
    let agent = fixture.agent(&[("a", 1)]);
    agent.find(&Fixture::volume("a")).expect_err("a file is in the way");
    fs::remove_file(&obstacle).expect("removed");
    let (directory, _) = agent.find(&Fixture::volume("a")).expect("created");
    fs::write(directory.join("file"), "x").expect("written");
    fixture.check(&[("a", 1)], &["a"]);
}

#[test]
fn an_unresponsive_disk_does_not_block_others() {
    let fixture = Fixture::new();
    let agent = fixture.agent(&[("a", 1)]);
    let hanging = agent.state_of(&Fixture::volume("a").disk);
    let _hanging = lock(&hanging.done);
    let disk = DiskSource::Shared("other".into());
    let other = Volume { disk, ..Fixture::volume("b") };
    agent.want(BTreeMap::from([(Fixture::volume("a"), 1), (other.clone(), 2)]));
    agent.find(&other).expect("its disk responds");
}

#[test]
fn volumes_of_an_unmounted_disk_are_not_recreated() {
    let fixture = Fixture::new();
    let [disk, elsewhere] = ["disk", "elsewhere"].map(|name| fixture.0.path().join(name));
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    fs::rename(&disk, &elsewhere).expect("unmounted");
    // Meanwhile, one volume is destroyed and one is created.
    let agent = fixture.agent(&[("a", 1), ("c", 3)]);
    let why = agent.find(&Fixture::volume("a")).expect_err("it is elsewhere").to_string();
    assert!(why.contains("not mounted"), "{why}");
    agent.find(&Fixture::volume("c")).expect("it is here");
    fs::remove_dir_all(&disk).expect("removed");
    fs::rename(&elsewhere, &disk).expect("mounted");
    fixture.check(&[("a", 1)], &["a"]);
}

#[test]
fn a_missing_volume_on_an_unrecorded_disk_is_an_error() {
    let fixture = Fixture::new();
    fixture.check(&[("a", 1)], &[]);
    let volumes = ["a", "b"].map(|id| (Fixture::volume(id), 1));
    let text = serde_json::to_vec(&volumes).expect("JSON");
    fs::write(fixture.0.path().join(FILE), text).expect("written");
    let agent = fixture.agent(&[("a", 1), ("b", 1)]);
    agent.find(&Fixture::volume("a")).expect("its directory exists");
    let why = agent.find(&Fixture::volume("b")).expect_err("its directory is missing").to_string();
    assert!(why.contains("volumes/roles/r/b is missing"), "{why}");
}

#[test]
fn a_stale_or_lost_checkpoint_deletes_no_volume() {
    for (directive, desired) in [(1, vec![(Fixture::volume("a"), 1)]), (0, vec![])] {
        let fixture = Fixture::new();
        fixture.check(&[("a", 1), ("b", 2)], &[]);
        let agent = VolumeDirectories::new(fixture.0.path()).checkpointed_through(directive);
        agent.set_desired(desired.into_iter().collect());
        agent.reconcile(&Fixture::volume("b").disk);
        assert!(fixture.file("a").exists() && fixture.file("b").exists());
    }
}

#[test]
fn a_volume_whose_data_has_not_arrived_is_refused_until_it_does() {
    let fixture = Fixture::new();
    let arrival = fixture.0.path().join("volumes").join(ARRIVALS).join("1");
    fs::create_dir_all(arrival.join(ARRIVAL_ROLES)).expect("created");
    fixture.check(&[("in-place", 1)], &[]);
    for (id, role) in [("in-place", "r"), ("a", "r"), ("b", "r"), ("namesake", "other")] {
        fs::write(arrival.join(ARRIVAL_ROLES).join(id), role).expect("written");
    }
    let mut desired = [("in-place", 1), ("a", 2), ("b", 2), ("namesake", 2)];
    let refused = |desired: &[(&'static str, u64)]| -> Vec<&str> {
        let agent = fixture.agent(desired);
        desired
            .iter()
            .map(|it| it.0)
            .filter(|id| agent.find(&Fixture::volume(id)).is_err())
            .collect()
    };
    assert_eq!(refused(&desired), ["a", "b"]);
    // The transfer is abandoned during the installation.
    remove(&arrival).expect("removed");
    fs::write(fixture.file("a"), "a part").expect("written");
    assert_eq!(refused(&desired), ["a", "b"]);
    fixture.agent(&desired).set_lacks_data(&Fixture::volume("a"), false).expect("recorded");
    assert_eq!(refused(&desired), ["b"]);
    desired[2] = ("b", 3);
    assert!(refused(&desired).is_empty());
}

#[test]
fn a_mark_outlives_the_volume_list_and_precedes_the_directory() {
    let fixture = Fixture::new();
    let work = fixture.0.path();
    let volume = Volume { disk: DiskSource::Shared(PathBuf::new()), ..Fixture::volume("a") };
    let restart = |since| {
        let agent = VolumeDirectories::new(work);
        agent.set_desired([(volume.clone(), since)].into());
        agent
    };
    let arrival = work.join("volumes").join(ARRIVALS).join("1");
    fs::create_dir_all(arrival.join(ARRIVAL_ROLES)).expect("created");
    fs::write(arrival.join(ARRIVAL_ROLES).join("a"), "r").expect("written");
    // As on a full disk, neither the list nor the mark can be written.
    let draft = work.join("meta/volumes.new");
    fs::remove_file(&draft).and_then(|()| fs::create_dir(draft)).expect("created");
    let marks = work.join("meta/missing-data");
    std::os::unix::fs::symlink("nowhere", &marks).expect("created");
    forget(work).expect("forgotten");
    let agent = restart(1);
    agent.find_unguarded(&volume).expect_err("it cannot be marked");
    agent.set_lacks_data(&volume, true).expect_err("it cannot be marked");
    assert!(!volume.directory(work).exists() && !work.join(FILE).exists());
    assert!(agent.needs_roles_of(&arrival) && restart(1).needs_roles_of(&arrival));

    fs::remove_file(marks).expect("removed");
    let agent = restart(1);
    agent.find_unguarded(&volume).expect("created");
    assert!(!agent.needs_roles_of(&arrival));
    remove(&arrival).expect("removed");
    assert!(!work.join(FILE).exists());
    for since in [1, 0] {
        let error = restart(since).find(&volume).expect_err("it is still empty");
        assert!(error.to_string().contains("without its data"), "{error}");
    }
    restart(2).find(&volume).expect("it is another volume");
}

#[test]
fn a_marked_volume_in_the_work_directory_is_refused_only_once_it_is_empty() {
    let fixture = Fixture::new();
    let volume = Volume { disk: DiskSource::Shared(PathBuf::new()), ..Fixture::volume("a") };
    let agent = fixture.agent(&[]);
    agent.set_desired([(volume.clone(), 1)].into());
    let (directory, _) = agent.find(&volume).expect("found");
    fs::write(directory.join("file"), "x").expect("written");
    agent.set_lacks_data(&volume, true).expect("recorded");
    agent.find(&volume).expect("it still has its data");
    remove(&directory).expect("removed");
    agent.check_data(&volume).expect_err("its data has left");
    agent.find(&volume).expect_err("its directory is new");
}

#[test]
fn a_directory_that_was_moved_away_is_not_replaced_by_an_empty_one() {
    let fixture = Fixture::new();
    let (volume, away) = (Fixture::volume("a"), fixture.0.path().join("away"));
    let directory = volume.directory(fixture.0.path());
    fixture.check(&[("a", 1)], &[]);
    fs::rename(&directory, &away).expect("moved");
    let error = fixture.agent(&[("a", 1)]).find(&volume).expect_err("it is missing");
    assert!(error.to_string().contains("mkdir") && !directory.exists(), "{error}");
    fs::rename(&away, &directory).expect("moved");
    fixture.check(&[("a", 1)], &["a"]);
    // A restore creates the directory, and then fails.
    remove(&directory).expect("removed");
    fixture.agent(&[("a", 1)]).find_unguarded(&volume).expect("created");
    fixture.agent(&[("a", 1)]).find(&volume).expect_err("it is empty");
}

#[test]
fn no_volume_is_created_under_the_mount_point_of_a_missing_disk() {
    let fixture = Fixture::new();
    let [device, disk] = ["device", "disk"].map(|name| fixture.0.path().join(name));
    [&device, &disk].into_iter().try_for_each(fs::create_dir).expect("created");
    let (none, flags) = (None::<&str>, nix::mount::MsFlags::MS_BIND);
    let mount = || nix::mount::mount(Some(&device), &disk, none, flags, none);
    let unmount = || nix::mount::umount2(&disk, nix::mount::MntFlags::MNT_DETACH);
    let kind = nix::sys::statfs::statfs(&device).expect("its filesystem").filesystem_type();
    if kind == nix::sys::statfs::TMPFS_MAGIC || mount().is_err() {
        return agent_sys::testing::skip("requires permission to mount, and no tmpfs");
    }
    fixture.check(&[("a", 1)], &[]);
    unmount().expect("unmounted");
    let agent = fixture.agent(&[("a", 1), ("b", 2)]);
    let [old, new] = ["a", "b"].map(Fixture::volume);
    let results = [agent.find(&old).map(drop), agent.find(&new).map(drop)];
    for result in results.into_iter().chain([check_mounted(&old.disk, fixture.0.path())]) {
        let error = result.expect_err("the disk is missing").to_string();
        assert!(error.contains("which is not mounted"), "{error}");
    }
    assert_eq!(fs::read_dir(&disk).expect("listed").count(), 0);
    mount().expect("mounted");
    agent.find(&new).expect("created");
    fixture.check(&[("a", 1), ("b", 2)], &["a"]);
    unmount().expect("unmounted");
    // The operator continues without the disk.
    remove(&fixture.0.path().join("meta/host-paths")).expect("removed");
    fixture.agent(&[("a", 1), ("c", 3)]).find(&Fixture::volume("c")).expect("created");
}

#[test]
fn a_volume_continues_on_a_replaced_disk_only_on_request() {
    let fixture = Fixture::new();
    let (work, [a, b]) = (fixture.0.path(), ["a", "b"].map(Fixture::volume));
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    fs::rename(work.join("disk"), work.join("broken")).expect("replaced");
    let agent = fixture.agent(&[("a", 1), ("b", 2)]);
    let error = agent.find(&a).expect_err("it is missing").to_string();
    assert!(error.contains("mkdir -p"), "{error}");
    agent.find_unguarded(&b).expect_err("no restore has its data");

    fs::create_dir_all(a.directory(work)).expect("created");
    fs::write(fixture.file("a"), "unknown").expect("written");
    agent.find(&a).expect_err("its directory has other data");
    fs::remove_file(fixture.file("a")).expect("removed");
    agent.find(&a).expect("it starts empty");
    agent.check_generation(&a, &[("a".to_owned(), 5)].into()).expect("that was requested");
    let reported: Vec<_> = agent.records().borrow().values().map(|it| it.is_chosen).collect();
    assert_eq!(reported, [true]);

    let roles = work.join("volumes").join(ARRIVALS).join("restore").join(ARRIVAL_ROLES);
    fs::create_dir_all(&roles).and_then(|()| fs::write(roles.join("b"), "r")).expect("announced");
    agent.find_unguarded(&b).expect("the restore has a directory");
    agent.find(&b).expect_err("its data has not arrived");
    agent.set_lacks_data(&b, false).expect("installed");
    fixture.check(&[("a", 1), ("b", 2)], &[]);
}

#[test]
fn a_copy_that_is_older_than_its_launch_is_neither_mounted_nor_advanced() {
    use task_preparation::volume::{Advance, Owner, Record};

    let (fixture, volume) = (Fixture::new(), Fixture::volume("a"));
    let advance = |required, generation| {
        let (id, role, host) = (volume.id.clone(), volume.role.clone(), "host".to_owned());
        let owner = Owner::Group { group: "/shop".into() };
        Advance {
            record: Record { id, role, owner, kind: None, origin: None, host, generation },
            required,
        }
    };
    let reported = |since| {
        let records = fixture.agent(&[("a", since)]).records();
        records.borrow()[&volume].generation()
    };
    let agent = fixture.agent(&[("a", 1)]);
    assert_eq!(reported(1), 0);
    for (required, generation, expected) in [(0, 1, 1), (1, 2, 2), (0, 1, 2), (3, 4, 2), (0, 5, 5)]
    {
        agent.write_record(&volume, &advance(required, generation)).expect("written");
        assert_eq!(reported(1), expected, "from {required} to {generation}");
    }
    agent.check_generation(&volume, &[("a".to_owned(), 5)].into()).expect("the newest copy");
    agent.check_generation(&volume, &[("a".to_owned(), 6)].into()).expect_err("an older copy");
    agent.record_import(&volume).expect("recorded");
    agent.check_generation(&volume, &[("a".to_owned(), 6)].into()).expect("the imported files");
    agent.set_lacks_data(&volume, true).expect("marked");
    assert!(fixture.agent(&[("a", 1)]).records().borrow().is_empty(), "it is no older copy");
    assert_eq!(reported(2), 0, "the record ends with its volume");
}

#[test]
fn only_the_data_of_the_built_in_scheduler_outlasts_its_volume() {
    use crate::storage::kept_copies::{Origin, REPLACED};

    let (fixture, own, moved) = (Fixture::new(), "db.instance-1#data#0", "db.instance-1#log#0");
    let parent = Fixture::volume(own).disk.volumes(fixture.0.path()).join(REPLACED);
    let kept = parent.join(task_preparation::kept::copy_id(own));
    // A later volume with the same id leaves a second copy.
    for (generation, text) in [(1, "first"), (2, "second")] {
        let agent = fixture.agent(&[(own, generation), (moved, generation), ("a", generation)]);
        agent.set_lacks_data(&Fixture::volume(moved), true).expect("marked");
        for id in [own, moved, "a"] {
            fs::write(fixture.file(id), text).expect("written");
        }
        fixture.agent(&[]);
        assert!(!fixture.file(own).exists() && !fixture.file("a").exists());
        assert_eq!(fs::read_to_string(kept.join(own).join("file")).expect("kept"), text);
        assert_eq!(fs::read_dir(&parent).expect("listed").count() as u64, generation);
    }
    let origin = Origin::read(&kept).expect("a record");
    assert!(origin.is_destroyed && origin.is_intact && origin.id == own && origin.role == "r");
    assert_eq!(kept.metadata().expect("a directory").mode() & 0o777, 0o700);
}

#[test]
fn a_volume_that_was_adopted_from_marathon_is_kept_under_its_instance() {
    use task_preparation::kept::{Place, copy_id};
    use task_preparation::volume::{Advance, Owner, Record};

    use crate::storage::kept_copies::{Origin, REPLACED};

    let (fixture, adopted, foreign) = (Fixture::new(), "db#data#1", "db#data#2");
    let (agent, volume) = (fixture.agent(&[(adopted, 1), (foreign, 1)]), Fixture::volume(adopted));
    let record = Record {
        id: volume.id.clone(),
        role: volume.role.clone(),
        owner: Owner::Instance { service: "/shop/db".into(), index: Some(2) },
        kind: None,
        origin: None,
        host: "host".into(),
        generation: 1,
    };
    agent.write_record(&volume, &Advance { record, required: 0 }).expect("written");
    for id in [adopted, foreign] {
        fs::write(fixture.file(id), "rows").expect("written");
    }
    fixture.agent(&[]);
    let parent = volume.disk.volumes(fixture.0.path()).join(REPLACED);
    assert_eq!(fs::read_dir(&parent).expect("listed").count(), 1, "a framework's leaves no copy");
    let kept = parent.join(copy_id(adopted));
    assert_eq!(fs::read_to_string(kept.join(adopted).join("file")).expect("kept"), "rows");
    let origin = Origin::read(&kept).expect("a record");
    assert_eq!(Place::of(&origin.id), Place::of("shop_db.instance-3#data#2"));
}

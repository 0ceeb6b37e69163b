//! Tests of the creation and deletion of volume directories.

use std::os::unix::fs::MetadataExt;

use agent_sys::remove::remove;

use super::*;

struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Self {
        let work = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(work.path().join("meta")).expect("made");
        let fixture = Self(work);
        // as one begins that has no volumes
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

    /// A new agent, which wants these volumes.
    fn agent(&self, wanted: &[(&str, u64)]) -> Arc<VolumeDirectories> {
        let agent = Arc::new(VolumeDirectories::new(self.0.path()));
        agent.note_wanted(wanted.iter().map(|(id, since)| (Self::volume(id), *since)).collect());
        agent.disks().iter().for_each(|disk| agent.bring_about(disk));
        agent
    }

    /// Of `a` and `b`, those that still hold a file once an agent has had there be these; all get one.
    fn check(&self, wanted: &[(&str, u64)], left: &[&str]) {
        let agent = self.agent(wanted);
        let has_file = ["a", "b"].into_iter().filter(|id| self.file(id).exists());
        assert_eq!(has_file.collect::<Vec<_>>(), left);
        for (id, _) in wanted {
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
    // again, by the next agent
    fixture.check(&[("a", 1), ("b", 2)], &["a", "b"]);
    // destroyed and made again at once
    fixture.check(&[("a", 3), ("b", 2)], &["b"]);
    fixture.check(&[("a", 3)], &["a"]);
    assert!(!fixture.file("b").exists());
    // of an older agent, which did not know since when
    fixture.check(&[("a", 0), ("b", 0)], &["a"]);
    fixture.check(&[("a", 0), ("b", 0)], &["a", "b"]);
    let work = fixture.0.path();
    for damage in [true, false] {
        forget(work).expect("forgotten");
        if damage {
            fs::write(work.join(FILE), "").expect("written");
        }
        fixture.check(&[("a", 0), ("b", 2)], &["a", "b"]);
    }
    // the disk takes no more: the next agent must not believe what was written before
    let draft = work.join("meta/volumes.new");
    fs::remove_file(&draft).and_then(|()| fs::create_dir(draft)).expect("made");
    fixture.check(&[("a", 7), ("b", 2)], &["b"]);
    fixture.check(&[("a", 7), ("b", 2)], &["a", "b"]);
}

#[test]
fn a_volume_that_was_made_anew_is_empty_though_the_file_is_lost() {
    let fixture = Fixture::new();
    if fsetxattr(File::open(&fixture.0).expect("opened"), BEGAN, b"x", XattrFlags::empty()).is_err()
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
fn what_nobody_has_destroyed_is_kept_when_a_new_volume_takes_its_place() {
    let fixture = Fixture::new();
    fixture.check(&[("a", 1)], &[]);
    // the checkpoint is given up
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
    fs::create_dir_all(&roles).expect("made");
    let (kind, flags) = (Some("tmpfs"), nix::mount::MsFlags::empty());
    if nix::mount::mount(kind, &roles, kind, flags, None::<&str>).is_err() {
        return agent_sys::testing::skip("requires permission to mount");
    }
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    fixture.check(&[("a", 3)], &[]);
    remove(&roles).expect("unmounted");
}

#[test]
fn a_volume_that_cannot_be_made_yet_is_made_for_its_first_task() {
    let fixture = Fixture::new();
    let in_the_way = fixture.0.path().join("disk");
    fs::write(&in_the_way, "").expect("written");
    let agent = fixture.agent(&[("a", 1)]);
    agent.find(&Fixture::volume("a")).expect_err("it has no place");
    fs::remove_file(&in_the_way).expect("removed");
    let (directory, _) = agent.find(&Fixture::volume("a")).expect("made");
    fs::write(directory.join("file"), "x").expect("written");
    fixture.check(&[("a", 1)], &["a"]);
}

#[test]
fn a_disk_that_does_not_answer_holds_up_no_other() {
    let fixture = Fixture::new();
    let agent = fixture.agent(&[("a", 1)]);
    let hanging = agent.work_on(&Fixture::volume("a").disk);
    let _hanging = lock(&hanging.done);
    let disk = DiskSource::Shared("other".into());
    let other = Volume { disk, ..Fixture::volume("b") };
    agent.want(BTreeMap::from([(Fixture::volume("a"), 1), (other.clone(), 2)]));
    agent.find(&other).expect("it answers");
}

#[test]
fn nothing_takes_the_place_of_a_disk_that_is_not_there() {
    let fixture = Fixture::new();
    let [disk, elsewhere] = ["disk", "elsewhere"].map(|name| fixture.0.path().join(name));
    fixture.check(&[("a", 1), ("b", 2)], &[]);
    fs::rename(&disk, &elsewhere).expect("unmounted");
    // one is destroyed meanwhile, and one is new
    let agent = fixture.agent(&[("a", 1), ("c", 3)]);
    let why = agent.find(&Fixture::volume("a")).expect_err("it is elsewhere").to_string();
    assert!(why.contains("not mounted"), "{why}");
    agent.find(&Fixture::volume("c")).expect("it is here");
    fs::remove_dir_all(&disk).expect("removed");
    fs::rename(&elsewhere, &disk).expect("mounted");
    fixture.check(&[("a", 1)], &["a"]);
}

#[test]
fn what_an_older_agent_had_elsewhere_is_not_taken_for_empty() {
    let fixture = Fixture::new();
    fixture.check(&[("a", 1)], &[]);
    let volumes = ["a", "b"].map(|id| (Fixture::volume(id), 1));
    let text = serde_json::to_vec(&volumes).expect("JSON");
    fs::write(fixture.0.path().join(FILE), text).expect("written");
    let agent = fixture.agent(&[("a", 1), ("b", 1)]);
    agent.find(&Fixture::volume("a")).expect("it has its place");
    let why = agent.find(&Fixture::volume("b")).expect_err("it has none").to_string();
    assert!(why.contains("volumes/roles/r/b is missing"), "{why}");
}

#[test]
fn a_stale_or_lost_checkpoint_deletes_no_volume() {
    for (directive, wanted) in [(1, vec![(Fixture::volume("a"), 1)]), (0, vec![])] {
        let fixture = Fixture::new();
        fixture.check(&[("a", 1), ("b", 2)], &[]);
        let agent = VolumeDirectories::new(fixture.0.path()).checkpointed_through(directive);
        agent.note_wanted(wanted.into_iter().collect());
        agent.bring_about(&Fixture::volume("b").disk);
        assert!(fixture.file("a").exists() && fixture.file("b").exists());
    }
}

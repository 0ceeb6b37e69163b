//! Merges of uploads into a directory that a container also changes.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;

use task_secrets::rpc::Entry;

use super::{Upload, merge};
use crate::storage::tree::restrict;

struct Fixture(tempfile::TempDir);

/// Parses words such as `directory`, `file=content` and `link>target`. In a content, `~` is a space.
fn entries(text: &str) -> Vec<Entry> {
    let entry = |word: &str| {
        let (path, rest) = word.split_once(['=', '>']).unwrap_or((word, ""));
        Entry {
            path: path.into(),
            mode: 0o755,
            digest: if word.contains('=') { "set".into() } else { String::new() },
            content: Some(rest.replace('~', " ").into()),
            link: word.contains('>').then(|| rest.into()),
            ..Entry::default()
        }
    };
    std::iter::once("").chain(text.split_whitespace()).map(entry).collect()
}

impl Fixture {
    fn new(upload: &str) -> Self {
        let fixture = Self(tempfile::tempdir().expect("a directory"));
        fs::create_dir(fixture.path("")).expect("created");
        assert_eq!(fixture.start("web", upload), "");
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("volume").join(name)
    }

    fn start(&self, workload: &str, upload: &str) -> String {
        self.start_from("first", workload, upload)
    }

    /// Returns the paths whose edits were not applied.
    fn start_from(&self, checkout: &str, workload: &str, upload: &str) -> String {
        let entries = restrict(&entries(upload), false, None).expect("valid");
        let upload = Upload {
            entries: &entries,
            workload,
            is_job: workload == "job",
            checkout,
            prunes: &Vec::from_iter(checkout.strip_prefix("pruning ").map(str::to_owned)),
        };
        self.merge(None, upload).expect("merged")
    }

    fn merge(&self, inner: Option<&str>, upload: Upload<'_>) -> std::io::Result<String> {
        let (directory, record) =
            (self.path(inner.unwrap_or("")), self.0.path().join("records/volume"));
        let skipped = merge((&directory, &File::open(&directory)?), (&record, inner), upload)?;
        Ok(skipped.into_iter().map(|it| it.path).collect::<Vec<_>>().join(" "))
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("written");
    }

    fn read(&self, names: &str) -> String {
        let read = |name: &str| fs::read_to_string(self.path(name)).unwrap_or_else(|_| "-".into());
        names.split(' ').map(read).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn an_edit_applies_unless_the_container_has_written_the_file() {
    let states = ["-", "1", "2", "3"];
    let upload = |state: &str| if state == "-" { "z=0".into() } else { format!("a={state} z=0") };
    for case in 0..32_usize {
        let (old, new, actual) = (states[case / 16], states[case / 4 % 4], states[case % 4]);
        let volume = Fixture::new(&upload(old));
        volume.write("a", actual);
        if actual == "-" {
            fs::remove_file(volume.path("a")).expect("removed");
        }
        let expected = if new != old && [old, "-"].contains(&actual) { new } else { actual };
        for _ in 0..2 {
            let skipped = volume.start("web", &upload(new));
            assert_eq!(volume.read("a"), expected, "{old} {new} {actual}");
            assert_eq!(skipped == "a", new != old && new != expected, "{old} {new} {actual}");
        }
    }
}

#[test]
fn two_databases_are_not_mixed() {
    let volume = Fixture::new("conf=1 control=\0a table=\0a version=1");
    volume.write("control", "\0own");
    assert_eq!(
        volume.start("web", "conf=2 control=\0b log=\0b table=\0b"),
        "control log table version"
    );
    assert_eq!(volume.read("conf control log table version"), "2 \0own - \0a 1");
    let volume = Fixture::new("db=\0a");
    volume.write("db-wal", "own");
    assert_eq!(volume.start("web", "db=\0b"), "db");
}

#[test]
fn a_path_changes_its_type_and_a_placeholder_deletes_nothing() {
    let volume = Fixture::new("a=1 b b/c=1 d>a e e/f=1");
    volume.write("e/own", "3");
    for (upload, skipped) in [("a a/c=2 b=2 d>b", ""), (".gitkeep=", "a a/c b d")] {
        assert_eq!(volume.start("web", upload), skipped);
        assert_eq!(volume.read("a/c b d e/f e/own"), "2 2 2 - 3");
    }
}

#[test]
fn a_restart_undoes_only_the_edits_of_a_job() {
    let volume = Fixture::new("a=1");
    for (workload, upload, expected) in [
        ("worker", "a=2", "2"),
        ("web", "a=1", "2"),
        ("job", "a=3", "3"),
        ("worker", "a=2", "2"),
        ("worker", "a=1", "1"),
    ] {
        volume.start(workload, upload);
        assert_eq!(volume.read("a"), expected, "{workload} {upload}");
    }
}

#[test]
fn no_symlink_is_followed() {
    let volume = Fixture::new("a a/b=1 a/c=1");
    fs::rename(volume.path("a"), volume.path("../outside")).expect("moved");
    symlink("../outside", volume.path("a")).expect("a link");
    assert_eq!(volume.start("web", "a a/b=2 a/d=2"), "a/b a/d");
    assert_eq!(volume.read("a/b a/c a/d"), "1 1 -");
    for invalid in ["a>b a/c=1", "..", "/a=1", "a/b=1"] {
        assert!(restrict(&entries(invalid), true, None).is_err(), "{invalid}");
    }
}

#[test]
fn a_fresh_checkout_deletes_no_ignored_data() {
    let volume = Fixture::new("code=1 db=\0 media media/a=1 old=1 photos photos/a=\0");
    assert_eq!(volume.start("web", "code=2 media media/.gitkeep="), "db media/a photos/a");
    assert_eq!(volume.read("code db media/a old photos/a"), "2 \0 1 - \0");
}

#[test]
fn pruning_applies_only_the_named_deletions_and_keeps_what_a_service_wrote() {
    let volume = Fixture::new("code=1 edited=1 logo=\0 media media/a=1 page=1");
    volume.write("edited", "own");
    volume.write("media/new", "own");
    assert_eq!(volume.start_from("second", "web", "code=1 media"), "edited logo media/a page");
    assert_eq!(volume.start_from("pruning *", "web", "code=1"), "edited media/a");
    assert_eq!(volume.read("logo media/a page"), "- 1 -");
    assert_eq!(volume.start_from("pruning **", "web", "code=1 media"), "edited");
    assert_eq!(volume.read("code edited logo media/a media/new page"), "1 own - - own -");
}

#[test]
fn bytecode_and_sqlite_hold_back_no_other_edit() {
    let volume = Fixture::new("__pycache__ __pycache__/a=\0a db=SQLite~format~3\0a logo=\0a old=1");
    volume.write("__pycache__/a", "\0own");
    volume.write("db", "\0own");
    let upload = "__pycache__ __pycache__/a=\0b db=SQLite~format~3\0b db-wal=\0b logo=\0b";
    assert_eq!(volume.start("web", upload), "db db-wal");
    assert_eq!(volume.read("db db-wal logo old"), "\0own - \0b -");
}

#[test]
fn a_checkout_deletes_only_the_files_that_it_had() {
    let volume = Fixture::new("a=1 b=1 notes=1 z=1");
    for (checkout, upload, skipped, expected) in [
        ("second", "a=2 b=1 z=1", "notes", "2 1 1 -"),
        ("second", "a=2 b=1 z=1", "notes", "2 1 1 -"),
        ("second", "a=2 new=1 z=1", "notes", "2 - 1 1"),
        ("first", "a=2 z=1", "new", "2 - - 1"),
    ] {
        assert_eq!(volume.start_from(checkout, "web", upload), skipped, "{upload}");
        assert_eq!(volume.read("a b notes new"), expected, "{upload}");
    }
}

#[test]
fn a_rollback_undoes_an_interrupted_merge() {
    let volume = Fixture::new("a=1 old=1 z=1");
    let mut entries = restrict(&entries("a=2 new=2 x>a z=2"), false, None).expect("valid");
    let link = entries.iter_mut().find(|it| it.path == "x").expect("an entry");
    link.link = Some("too long".repeat(1000));
    let upload =
        Upload { entries: &entries, workload: "web", checkout: "first", ..Upload::default() };
    volume.merge(None, upload).expect_err("the link cannot be created");
    assert_eq!(volume.read("a new old z"), "2 2 - 1");
    assert_eq!(volume.start("web", "a=1 old=1 z=1"), "");
    assert_eq!(volume.read("a new old z"), "1 - 1 1");
}

#[test]
fn the_directories_of_a_volume_share_its_record() {
    let volume = Fixture::new("x y");
    for (inner, upload) in [("x", "a=1"), ("y", "a=2"), ("x", "a=3"), ("y", "a=4")] {
        let entries = restrict(&entries(upload), false, None).expect("valid");
        let skipped = volume.merge(Some(inner), Upload { entries: &entries, ..Upload::default() });
        assert_eq!(skipped.expect("merged"), "");
    }
    assert_eq!(volume.read("x/a y/a"), "3 4");
}

#[test]
fn a_retry_changes_the_modes_that_an_interrupted_merge_has_not_reached() {
    let volume = Fixture::new("z=1");
    let mut entries = restrict(&entries("x>z z=1"), false, None).expect("valid");
    entries[2].mode = 0o700;
    for (target, succeeds) in [("too long".repeat(1000), false), ("z".into(), true)] {
        entries[1].link = Some(target);
        let upload =
            Upload { entries: &entries, workload: "web", checkout: "first", ..Upload::default() };
        assert_eq!(volume.merge(None, upload).is_ok(), succeeds);
    }
    assert_eq!(volume.path("z").metadata().expect("a file").mode() & 0o777, 0o700);
}

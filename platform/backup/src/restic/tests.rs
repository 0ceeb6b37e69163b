//! Runs restic on local repositories.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::process::Command;

use tempfile::TempDir;

use super::{Repository, Secrets};
use crate::tags::{SEAL, tag};

fn created() -> Option<(TempDir, Repository)> {
    if Command::new("restic").arg("version").output().is_err() {
        io::stderr().write_all(b"\nSKIPPED restic: it is not installed\n").expect("written");
        return None;
    }
    let location = tempfile::tempdir().expect("a temporary directory");
    let secrets = Secrets { key: "a password".into(), ..Secrets::default() };
    let repository = Repository::of_cluster(&location.path().to_string_lossy(), &secrets);
    assert!(repository.create().expect("created"));
    Some((location, repository))
}

#[test]
fn after_an_interrupted_creation_a_repository_has_one_key_or_is_rejected() {
    let Some((location, repository)) = created() else { return };
    let wrong = Repository { password: "another".into(), ..repository.clone() };
    assert_eq!(wrong.create().expect_err("rejected").kind(), ErrorKind::PermissionDenied);
    fs::remove_file(location.path().join("cluster/config")).expect("removed");
    match repository.create() {
        Ok(is_new) => {
            let keys = fs::read_dir(location.path().join("cluster/keys")).expect("listed");
            assert_eq!((is_new, keys.count()), (true, 1));
            assert!(!repository.create().expect("opened"));
        }
        // Newer releases of restic refuse to add a key.
        Err(error) => assert!(repository.open().is_err(), "{error}"),
    }
}

#[test]
fn only_a_snapshot_with_a_description_reports_its_disk_space() {
    let Some((location, mut repository)) = created() else { return };
    fs::write(location.path().join("volume"), "rows").expect("written");
    for (tags, expected) in [(Vec::new(), None), (vec![tag(SEAL, "ab")], Some(4096))] {
        repository.tags = tags;
        let stored = repository.backup(location.path(), &["volume"], (None, 4096), &mut || Ok(()));
        assert_eq!(stored.expect("stored").0.allocated_bytes, expected);
    }
}

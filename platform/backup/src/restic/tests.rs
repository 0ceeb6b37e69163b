//! Runs restic on local repositories.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::process::Command;

use task_tools::archive::{Destination, Purpose};
use task_tools::attributes::Attributes;
use tempfile::TempDir;

use super::{Repository, Secrets};
use crate::program::Watch;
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

/// `user::rwx,user:1234:r-x,group::---,mask::r-x,other::---`, as Linux stores it.
const ACL: &[u8] =
    b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\x02\0\x05\0\xd2\x04\0\0\x04\0\0\0\xff\xff\xff\xff\
    \x10\0\x05\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";

#[test]
fn a_path_of_a_tagged_snapshot_is_archived_with_its_acls_and_parents() {
    let Some((location, repository)) = created() else { return };
    let (from, to) = (location.path().join("volume"), location.path().join("restored"));
    let paths = ["a\t*", "a\t*/b", "a\t*/b/file"];
    fs::create_dir_all(from.join(paths[1])).expect("created");
    fs::write(from.join(paths[2]), "rows").expect("written");
    let mut attributes = Attributes::default();
    attributes.add(b"system.posix_acl_access", ACL.to_vec());
    if paths.iter().any(|path| attributes.restore(&from.join(path)).is_err()) {
        return io::stderr().write_all(b"\nSKIPPED: requires ACLs\n").expect("written");
    }
    let watch: Watch<'_> = &mut || Ok(());
    let (stored, _) =
        repository.backup(location.path(), &["volume"], (None, 0), watch).expect("stored");
    repository.run_briefly(&["tag", "--add", "kept", &stored.id]).expect("tagged");
    let path = format!("/volume/{}", paths[1]);
    let found = repository.with_current_id(&stored, watch, |id, watch| {
        Ok((id.to_owned(), repository.nodes(id, &path, watch)?.expect("it has the path")))
    });
    let ((id, nodes), mut archive) = (found.expect("found"), Vec::new());
    repository.archive((&id, &nodes[1..]), false, &mut archive, watch).expect("archived");
    let (target, purpose) = (to.display().to_string(), Purpose::Extract);
    let destination = Destination { path: target, name: None, keeps_owners: true, purpose };
    destination.extract(&mut &archive[..]).expect("extracted");
    for path in paths {
        assert_eq!(Attributes::read(&to.join(path)).expect("read"), attributes, "{path}");
    }
    let first = repository.first_with_attributes(&id, watch).expect("read").expect("a path");
    assert!(first.ends_with(paths[0]), "{}", first.display());
    assert_eq!(repository.having(&[&id], &path, watch).expect("searched"), [id.as_str()]);
    assert!(repository.having(&[&id], "/volume/*", watch).expect("searched").is_empty());
}

//! Tests of copies between two local directories.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::archive::{Destination, Purpose, Source};

fn extract(mut archive: &[u8], name: Option<String>, to: &Path) -> io::Result<()> {
    let path = to.display().to_string();
    Destination { path, name, keeps_owners: false, purpose: Purpose::Copy }.extract(&mut archive)
}

fn archive_of(path: &Path) -> (Vec<u8>, Option<String>) {
    let source = Source { path: path.display().to_string(), follows_link: false };
    let mut archive = Vec::new();
    source.write(&mut archive).expect("archived");
    (archive, source.name())
}

#[test]
fn destinations_follow_the_rules_of_docker_cp() {
    for (from, to, expected) in [
        ("a/file", "new", Some("new")),
        ("a/file", "b", Some("b/file")),
        ("a/file", "b/old", Some("b/old")),
        ("a/file", "new/", None),
        ("a", "new", Some("new/file")),
        ("a/", "b", Some("b/a/file")),
        ("a/.", "b", Some("b/file")),
        ("a/.", "new", Some("new/file")),
        ("a", "b/old", None),
        ("a", "new/deeper", None),
    ] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| work.path().join(name);
        for (directory, file) in [("a", "a/file"), ("b", "b/old")] {
            fs::create_dir(at(directory))
                .and_then(|()| fs::write(at(file), file))
                .expect("written");
        }
        let (archive, name) = archive_of(&at(from));
        assert_eq!(extract(&archive, name, &at(to)).is_ok(), expected.is_some(), "{from} {to}");
        if let Some(copy) = expected {
            assert_eq!(fs::read_to_string(at(copy)).expect("copied"), "a/file");
        }
    }
}

#[test]
fn a_truncated_archive_fails_and_leaves_no_partial_file() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (from, to) = (work.path().join("from"), work.path().join("to"));
    fs::write(&from, [7_u8; 1024]).and_then(|()| fs::write(&to, "old")).expect("written");
    let (archive, name) = archive_of(&from);
    for (length, size) in [(0, 3), (100, 3), (512, 3), (1024, 3), (1536, 1024)] {
        extract(&archive[..length], name.clone(), &to).expect_err("truncated");
        assert_eq!(fs::read(&to).expect("a file").len(), size);
        assert_eq!(fs::read_dir(work.path()).expect("a directory").count(), 2);
    }
}

#[test]
fn entries_stay_inside_the_destination() {
    for name in ["top/link/file", "top/../file", "file"] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (mut builder, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(0);
        header.set_mode(0o644);
        let mut link = header.clone();
        link.set_entry_type(tar::EntryType::Symlink);
        builder.append_link(&mut link, "top/link", "..").expect("archived");
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_cksum();
        builder.append(&header, io::empty()).expect("archived");
        let archive = builder.into_inner().expect("archived");
        extract(&archive, Some("top".into()), work.path()).expect_err("outside");
        assert!(work.path().join("top/link").is_symlink() && !work.path().join("file").exists());
    }
}

#[test]
fn only_permitted_attributes_are_restored_and_only_with_the_owners() {
    let (mut attributes, mut archive) =
        (super::attributes::Attributes::default(), tar::Builder::new(Vec::new()));
    attributes.add(b"user.note", b"two\nlines\0".to_vec());
    attributes.add(b"trusted.overlay.opaque", b"y".to_vec());
    for (name, kind) in [("a", tar::EntryType::Directory), ("a/file", tar::EntryType::Regular)] {
        let mut header = tar::Header::new_gnu();
        header.set_metadata(&fs::metadata(".").expect("a directory"));
        header.set_entry_type(kind);
        header.set_size(0);
        attributes.append(&mut header, &mut archive).expect("archived");
        archive.append_data(&mut header, name, io::empty()).expect("archived");
    }
    let archive = archive.into_inner().expect("archived");
    for keeps_owners in [true, false] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let flags = rustix::fs::XattrFlags::empty();
        let is_supported = rustix::fs::setxattr(work.path(), "user.probe", b"", flags).is_ok();
        let (path, name) = (work.path().display().to_string(), Some("a".into()));
        let destination = Destination { path, name, keeps_owners, purpose: Purpose::Copy };
        destination.extract(&mut &archive[..]).expect("extracted");
        for path in ["a", "a/file"].map(|it| work.path().join(it)) {
            let read = |name: &str| {
                let mut value = [0_u8; 64];
                let length = rustix::fs::getxattr(&path, name, &mut value[..]).ok()?;
                Some(value[..length].to_vec())
            };
            let expected = (keeps_owners && is_supported).then(|| b"two\nlines\0".to_vec());
            assert_eq!((read("user.note"), read("trusted.overlay.opaque")), (expected, None));
        }
    }
}

const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";
const SHARED: &str = "user::rwx,user:1234:rw-,group::---,mask::rw-,other::---";

fn set_acl(path: &Path, name: &str) -> bool {
    let value = super::acl::Acl::parse(SHARED).expect("an ACL").encode();
    rustix::fs::setxattr(path, name, &value, rustix::fs::XattrFlags::empty()).is_ok()
}

/// Returns the mode of a file, its ACLs and its attribute `user.a=b`.
fn permissions(path: &Path) -> (u32, [Option<Vec<u8>>; 3]) {
    let read = |name: &str| {
        let mut value = [0_u8; 256];
        let length = rustix::fs::getxattr(path, name, &mut value[..]).ok()?;
        Some(value[..length].to_vec())
    };
    (path.metadata().expect("a file").mode() & 0o7777, [ACCESS, DEFAULT, "user.a=b"].map(read))
}

#[test]
fn acls_are_restored_exactly_and_a_copy_without_them_grants_no_more() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let at = |name: &str| work.path().join(name);
    for directory in ["a/b", "extracted", "copied", "restored/a/b"] {
        fs::create_dir_all(at(directory)).expect("created");
    }
    for file in ["a/b/shared", "a/b/plain"] {
        fs::write(at(file), "text").expect("written");
    }
    let acls = [("a", ACCESS), ("a/b", ACCESS), ("a/b", DEFAULT), ("a/b/shared", ACCESS)];
    // The files that are extracted there must not inherit this.
    if !acls.iter().chain(&[("extracted", DEFAULT)]).all(|(path, name)| set_acl(&at(path), name)) {
        return io::stderr().write_all(b"\nSKIPPED: requires ACLs\n").expect("written");
    }
    rustix::fs::setxattr(at("a/b/shared"), "user.a=b", b"1\n", rustix::fs::XattrFlags::empty())
        .expect("set");
    let ((archive, name), parent) = (archive_of(&at("a")), permissions(&at("restored/a")));
    for (path, purpose) in [
        ("extracted", Purpose::Extract),
        ("copied", Purpose::Copy),
        ("restored", Purpose::Restore { parents: 1 }),
    ] {
        let (path, name) = (at(path).display().to_string(), name.clone());
        let destination = Destination { path, name, keeps_owners: false, purpose };
        destination.extract(&mut &archive[..]).expect("extracted");
    }
    for path in ["a", "a/b", "a/b/shared", "a/b/plain"] {
        let original = permissions(&at(path));
        assert_eq!(permissions(&at("extracted").join(path)), original, "{path}");
        let expected = if path == "a" { &parent } else { &original };
        assert_eq!(&permissions(&at("restored").join(path)), expected, "{path}");
    }
    assert_eq!(permissions(&at("a/b/shared")).0, 0o760);
    assert_eq!(permissions(&at("copied/a/b/shared")), (0o700, [None, None, None]));
}

#[test]
fn a_file_whose_acl_cannot_be_set_is_not_restored() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(0);
    header.set_mode(0o660);
    // The kernel rejects a named entry without a mask.
    let acl = b"user::rw-\nuser:7:rw-\ngroup::---\nother::---\n";
    archive.append_pax_extensions([("SCHILY.acl.access", &acl[..])]).expect("archived");
    archive.append_data(&mut header, "file", io::empty()).expect("archived");
    let (archive, path) = (archive.into_inner().expect("archived"), work.path().display());
    let (path, name) = (path.to_string(), Some("file".into()));
    let destination = Destination { path, name, keeps_owners: false, purpose: Purpose::Extract };
    let error = destination.extract(&mut &archive[..]).expect_err("rejected").to_string();
    assert!(error.contains("cannot set the ACL"), "{error}");
    assert_eq!(fs::read_dir(work.path()).expect("a directory").count(), 0);
}

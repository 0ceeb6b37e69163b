//! Tests of copies between two local directories.

use std::fs;
use std::io;
use std::path::Path;

use super::archive::{Destination, Source};

fn extract(mut archive: &[u8], name: Option<String>, to: &Path) -> io::Result<()> {
    Destination { path: to.display().to_string(), name, keeps_owners: false }.extract(&mut archive)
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
        attributes.append(&mut archive).expect("archived");
        archive.append_data(&mut header, name, io::empty()).expect("archived");
    }
    let archive = archive.into_inner().expect("archived");
    for keeps_owners in [true, false] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let flags = rustix::fs::XattrFlags::empty();
        let is_supported = rustix::fs::setxattr(work.path(), "user.probe", b"", flags).is_ok();
        let (path, name) = (work.path().display().to_string(), Some("a".into()));
        Destination { path, name, keeps_owners }.extract(&mut &archive[..]).expect("extracted");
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

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::{StagedImport, export};

fn archive(volume: &Path) -> Vec<u8> {
    // Every import changes this time.
    fs::File::open(volume).and_then(|it| it.set_modified(std::time::UNIX_EPOCH)).expect("set");
    let mut builder = tar::Builder::new(Vec::new());
    export(volume, &mut builder, |_| Ok(())).expect("exported");
    builder.into_inner().expect("finished")
}

fn import(volume: &Path, archive: &[u8], bytes_max: u64) -> io::Result<()> {
    let mut staged = StagedImport::extract(volume, archive, bytes_max)?;
    staged.replace()?;
    staged.finish()
}

fn volume(files: &[(&str, &[u8])]) -> tempfile::TempDir {
    let volume = tempfile::tempdir().expect("a temporary directory");
    for (name, content) in files {
        let path = volume.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        fs::write(path, content).expect("written");
    }
    volume
}

#[test]
fn an_import_restores_what_was_exported() {
    let long = format!("{}/.wh.line\nbreak", "d".repeat(200));
    let source = volume(&[("db/page", b"data"), (&long, b"")]);
    let from = source.path();
    fs::set_permissions(from.join("db"), Permissions::from_mode(0o700)).expect("set");
    fs::hard_link(from.join("db/page"), from.join("twin")).expect("linked");
    symlink("/etc/./passwd", from.join("host")).expect("linked");
    symlink(&long, from.join("far")).expect("linked");
    let (exported, target) = (archive(from), volume(&[("stale/file", b"old")]));

    import(target.path(), &exported, 1 << 20).expect("imported");
    let to = target.path();
    assert_eq!(archive(to), exported);
    assert_eq!(fs::read_dir(to).expect("a directory").count(), 5);
    assert_eq!(to.join("twin").metadata().expect("a file").nlink(), 2);
    assert_eq!(to.join("db").metadata().expect("a directory").mode() & 0o777, 0o700);
    assert_eq!(fs::read_link(to.join("host")).expect("a link").as_os_str(), "/etc/./passwd");
}

#[test]
fn a_rejected_import_changes_nothing() {
    let exported = archive(volume(&[("a", &[0; 2048]), ("b", b"b")]).path());
    let target = volume(&[("kept", b"old")]);
    let before = archive(target.path());
    let truncated = (0..exported.len() - 512).step_by(256).map(|end| (&exported[..end], u64::MAX));
    for (archive, bytes_max) in truncated.chain([(&exported[..], 2048), (&[b'x'; 4096], u64::MAX)])
    {
        import(target.path(), archive, bytes_max).expect_err("it is incomplete or too large");
        assert_eq!(fs::read_dir(target.path()).expect("a directory").count(), 1);
    }
    assert_eq!(archive(target.path()), before);
}

#[test]
fn an_archive_cannot_write_through_a_symlink() {
    let (outside, target) = (volume(&[]), volume(&[]));
    let mut builder = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o644);
    header.set_uid(nix::unistd::geteuid().as_raw().into());
    header.set_gid(nix::unistd::getegid().as_raw().into());
    let mut link = header.clone();
    link.set_entry_type(tar::EntryType::Symlink);
    builder.append_link(&mut link, "out", outside.path()).expect("appended");
    builder.append_data(&mut header, "out/file", io::empty()).expect("appended");
    let _ = import(target.path(), &builder.into_inner().expect("finished"), 1 << 20);
    assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
}

/// `user::rwx,user:1234:r-x,group::---,mask::r-x,other::---`, as Linux stores it.
const ACL: &[u8] =
    b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\x02\0\x05\0\xd2\x04\0\0\x04\0\0\0\xff\xff\xff\xff\
    \x10\0\x05\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";
const NAMES: [&str; 3] = ["system.posix_acl_access", "system.posix_acl_default", "user.note"];

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0_u8; 256];
    let length = getxattr(path, name, &mut value[..]).ok()?;
    Some(value[..length].to_vec())
}

#[test]
fn an_import_restores_acls_attributes_and_the_root() {
    let (source, target) = (volume(&[("db/shared", b"1"), ("db/plain", b"2")]), volume(&[]));
    let (from, to) = (source.path(), target.path());
    fs::set_permissions(from, Permissions::from_mode(0o1700)).expect("set");
    let [access, default, note] = NAMES;
    for (path, name, value) in [
        (from.to_owned(), access, ACL),
        (from.join("db"), default, ACL),
        (from.join("db/shared"), access, ACL),
        (from.join("db/shared"), note, b"two\nlines"),
        (to.to_owned(), default, ACL),
    ] {
        if setxattr(path, name, value, XattrFlags::empty()).is_err() {
            return agent_sys::testing::skip("requires ACLs");
        }
    }
    import(to, &archive(from), 1 << 20).expect("imported");
    let describe = |path: &Path| {
        (path.metadata().expect("a file").mode(), NAMES.map(|name| attribute(path, name)))
    };
    for path in [".", "db", "db/shared", "db/plain"] {
        assert_eq!(describe(&to.join(path)), describe(&from.join(path)), "{path}");
    }
    assert_eq!(describe(to).0 & 0o7777, 0o1750);
}

#[test]
fn an_import_sets_no_reserved_attribute_and_rejects_an_invalid_acl() {
    let with = |records: &[(&str, &[u8])]| {
        let (mut builder, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_metadata(&fs::metadata(".").expect("a directory"));
        header.set_size(0);
        for name in ["./", "inner"] {
            builder.append_pax_extensions(records.iter().copied()).expect("appended");
            builder.append_data(&mut header, name, io::empty()).expect("appended");
        }
        builder.into_inner().expect("finished")
    };
    let target = volume(&[("kept", b"old")]);
    let invalid = with(&[("SCHILY.acl.access", b"user::rwx,user:7:rwx")]);
    import(target.path(), &invalid, 1 << 20).expect_err("rejected");
    assert!(target.path().join("kept").exists());
    for name in ["trusted.mesolith.began", "security.mesolith"] {
        let reserved = with(&[(&format!("SCHILY.xattr.{name}"), b"12345678")]);
        import(target.path(), &reserved, 1 << 20).expect("imported");
        assert_eq!([".", "inner"].map(|it| attribute(&target.path().join(it), name)), [None, None]);
    }
}

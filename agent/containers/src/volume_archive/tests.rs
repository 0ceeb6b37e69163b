use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use super::{StagedImport, export};

fn archive(volume: &Path) -> Vec<u8> {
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

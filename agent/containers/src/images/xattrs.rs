//! Copies the extended attributes that the files of an image keep.

use std::io;
use std::path::Path;

use task_tools::attributes::Attributes;

/// Copies the attributes of one file to another. A symlink has none.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_symlink() { Ok(()) } else { Attributes::read(from)?.set_permitted(to) }
}

#[cfg(test)]
mod tests {
    use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lsetxattr};
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn only_user_attributes_and_capabilities_are_kept() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [unpacked, copied] = ["unpacked", "copied"].map(|name| work.path().join(name));
        let mut builder = tar::Builder::new(Vec::new());
        let records = [("user.note", "x"), ("trusted.overlay.opaque", "y")];
        let names = records.map(|(name, _)| format!("SCHILY.xattr.{name}"));
        let records =
            names.iter().zip(records).map(|(name, (_, value))| (&**name, value.as_bytes()));
        builder.append_pax_extensions(records).expect("archived");
        let mut header = tar::Header::new_ustar();
        header.set_size(0);
        header.set_mode(0o644);
        builder.append_data(&mut header, "file", &[][..]).expect("archived");
        let packed = builder.into_inner().expect("archived");
        let mut archive = tar::Archive::new(&packed[..]);
        let mut entry = archive.entries().expect("entries").next().expect("one").expect("read");
        entry.unpack(&unpacked).expect("extracted");
        Attributes::of_layer(&mut entry).and_then(|it| it.set_permitted(&unpacked)).expect("set");
        std::fs::write(&copied, "").expect("written");
        copy(&unpacked, &copied).expect("copied");
        if lsetxattr(work.path(), "user.note", b"x", XattrFlags::empty()) == Err(Errno::NOTSUP) {
            return agent_sys::testing::skip("requires extended attributes");
        }
        let mut found = [0; 64];
        let length = llistxattr(&copied, &mut found[..]).expect("listed");
        let own =
            found[..length].split(|byte| *byte == 0).filter(|name| !name.starts_with(b"security."));
        assert_eq!(own.collect::<Vec<_>>().concat(), b"user.note");
        let length = lgetxattr(&copied, "user.note", &mut found[..]).expect("read");
        assert_eq!(&found[..length], b"x");
    }
}

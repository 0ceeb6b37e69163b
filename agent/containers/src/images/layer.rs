//! Extracts image layers, optionally converting whiteouts to the overlayfs format.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, lchown};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use agent_model::error_text::error_chain;
use agent_sys::cancellable::Cancellable;
use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
use agent_sys::{disk_space, tar_entries};
use flate2::read::MultiGzDecoder;
use liblzma::stream::{CONCATENATED, Stream};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag};
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, makedev, mknodat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{UnlinkatFlags, linkat, unlinkat};
use ring::digest::{Context, SHA256};
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use tokio_util::sync::CancellationToken;

use super::pax::PaxFilter;
use super::xattrs;
use crate::download::digest_text;

/// Names in a layer that begin so take away what lower layers have under the rest of the name.
pub(super) const WHITEOUT: &[u8] = b".wh.";
/// A name that takes away all that lower layers have in its directory.
pub(super) const OPAQUE: &[u8] = b".wh..wh..opq";

/// Directories of a layer that it does not name itself. A few bytes can stand for thousands of them.
const UNNAMED_MAX: usize = 1_000_000;
/// The memory for directories whose modification time is still to be set.
const PENDING_BYTES_MAX: usize = 64 << 20;
/// The memory limit of the xz decoder, twice what its highest level needs.
const XZ_MEMORY_BYTES: u64 = 128 << 20;

/// The kernel's mark on a directory that covers those of lower layers.
const COVERS: &str = "trusted.overlay.opaque";

/// The directory's name of a layer with this digest: half of it, since a mount has little room for many.
pub(super) fn name(digest: &str) -> Option<String> {
    let digits = digest.strip_prefix("sha256:").filter(|digits| digits.len() == 64)?;
    digits.bytes().all(|it| it.is_ascii_hexdigit()).then(|| digits[..32].to_lowercase())
}

/// Unpacks an archive into a new directory, if its content has this digest. If the kernel is to stack it, what it takes
/// away is said in the kernel's way.
pub(super) fn unpack(
    archive: impl Read,
    digest: &str,
    directory: &Path,
    is_stacked: bool,
    cancelled: &CancellationToken,
) -> io::Result<()> {
    fs::create_dir(directory)?;
    let place = File::open(directory)?;
    let packed = Rc::new(Cell::new(0));
    let archive = Counted { content: archive, count: Rc::clone(&packed) };
    let content = Cancellable { content: plain(archive)?, cancelled };
    let mut content = Hashing { packed, ..Hashing::new(content, Some(place)) };
    unpack_tar(&mut content, directory, is_stacked)?;
    // what follows an archive's end counts, too
    content.check(digest)
}

/// The digest of what is in an archive that has this one itself.
pub(super) fn digest_of(
    archive: impl Read,
    digest: &str,
    cancelled: &CancellationToken,
) -> io::Result<String> {
    let mut archive = Hashing::new(Cancellable { content: archive, cancelled }, None);
    let found = Hashing::new(plain(&mut archive)?, None).finish()?;
    archive.check(digest)?;
    Ok(found)
}

/// Undoes the compression, which the first bytes tell.
fn plain<'a>(mut archive: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut first = Vec::new();
    archive.by_ref().take(7).read_to_end(&mut first)?;
    let kind = first.clone();
    let whole = BufReader::new(io::Cursor::new(first).chain(archive));
    match kind[..] {
        [0x1f, 0x8b, ..] => Ok(Box::new(MultiGzDecoder::new(whole))),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y'] => {
            Ok(Box::new(bzip2::read::MultiBzDecoder::new(whole)))
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, _] => {
            let stream = Stream::new_stream_decoder(XZ_MEMORY_BYTES, CONCATENATED)?;
            Ok(Box::new(liblzma::read::XzDecoder::new_stream(whole, stream)))
        }
        // A zstd stream may begin with a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Ok(Box::new(zstd::Decoder::with_buffer(whole)?))
        }
        _ => Ok(Box::new(whole)),
    }
}

/// Devices are left out: containers get their own. Links lead where they would in the layer alone.
fn unpack_tar(content: &mut impl Read, directory: &Path, is_stacked: bool) -> io::Result<()> {
    let root = Root::open(directory)?;
    let disk = File::open(directory)?;
    let (mut unnamed, mut directories, mut pending_bytes) = (0, Vec::new(), 0);
    tar_entries::each(PaxFilter::new(content), |entry| -> io::Result<()> {
        let kind = entry.header().entry_type();
        if kind.is_character_special() || kind.is_block_special() || kind.is_pax_global_extensions()
        {
            return Ok(());
        }
        let path = entry.path()?.into_owned();
        let failed = |error: io::Error| {
            let why = error_chain(&error);
            io::Error::new(error.kind(), format!("cannot extract '{}': {why}", path.display()))
        };
        if path.components().any(|part| part == Component::ParentDir) {
            return Err(io::Error::other(format!("'{}' escapes the layer", path.display())));
        }
        // of the directory itself nothing has to be said
        let Some(name) = path.file_name() else { return Ok(()) };
        let above = Path::new("/").join(path.parent().unwrap_or(Path::new("")));
        let parent = if let Ok(found) = root.find(&above, OFlag::O_PATH | OFlag::O_DIRECTORY) {
            found
        } else {
            let missing =
                above.ancestors().take_while(|it| root.find(it, OFlag::O_PATH).is_err()).count();
            disk_space::take(missing * disk_space::BLOCK_BYTES, &disk)?;
            unnamed += missing;
            if unnamed > UNNAMED_MAX {
                return Err(io::Error::other(
                    "too many files are in directories that have no entry in the layer",
                ));
            }
            make_parent(&root, &above).map_err(failed)?
        };
        if is_stacked && name.as_bytes().starts_with(WHITEOUT) {
            return hide_in(&parent, (&root, &above), name.as_bytes()).map_err(failed);
        }
        let is_directory = kind.is_dir() || entry.path_bytes().ends_with(b"/");
        if is_directory && pending_bytes < PENDING_BYTES_MAX {
            pending_bytes += path.as_os_str().len() + size_of::<(PathBuf, i64)>();
            directories.push((above.join(name), modified(entry.header())));
        }
        unpack_one(entry, &parent, (&root, &above, name), is_directory).map_err(failed)
    })?;
    // Creating a file changes the time of its directory, so these come last.
    for (path, seconds) in directories {
        if let Ok(found) = root.find(&path, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW)
        {
            set_modified(&proc_fd_path(&found).join("."), seconds, 0)?;
        }
    }
    Ok(())
}

fn modified(header: &tar::Header) -> i64 {
    header.mtime().unwrap_or(0) as i64
}

/// Sets the modification time of any kind of file, without following a final symlink.
pub(super) fn set_modified(path: &Path, seconds: i64, nanoseconds: i64) -> io::Result<()> {
    let time = TimeSpec::new(seconds, nanoseconds);
    Ok(utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}

fn create_fifo(header: &tar::Header, path: &Path) -> io::Result<()> {
    nix::unistd::mkfifo(path, Mode::empty())?;
    if nix::unistd::geteuid().is_root() {
        lchown(path, header.uid()?.try_into().ok(), header.gid()?.try_into().ok())?;
    }
    fs::set_permissions(path, PermissionsExt::from_mode(header.mode()?))
}

fn unpack_one<R: Read>(
    entry: &mut tar::Entry<'_, R>,
    parent: &OwnedFd,
    (root, above, name): (&Root, &Path, &OsStr),
    is_directory: bool,
) -> io::Result<()> {
    let place = proc_fd_path(parent).join(name);
    let there = fs::symlink_metadata(&place).ok().map(|there| there.file_type());
    if is_directory && there.is_some_and(|there| there.is_symlink()) {
        // what else is said to be in there comes where it leads
        return Ok(());
    }
    // A directory that takes the place of a hidden one hides all that was in that.
    let is_renewed = is_directory && there.is_some_and(|there| there.is_char_device());
    if there.is_some_and(|there| !there.is_dir()) {
        fs::remove_file(&place)?;
    } else if there.is_some() && !is_directory {
        agent_sys::remove::remove(&place)?;
    }
    if entry.header().entry_type().is_hard_link() {
        let to = entry.link_name()?.unwrap_or_default();
        let to = root.find(&Path::new("/").join(to), OFlag::O_PATH | OFlag::O_NOFOLLOW)?;
        return Ok(linkat(&to, "", parent, name, AtFlags::AT_EMPTY_PATH)?);
    }
    if entry.header().entry_type().is_fifo() {
        create_fifo(entry.header(), &place)?;
    } else {
        // The `tar` crate would turn a time of 0 into 1.
        entry.set_preserve_mtime(false);
        entry.unpack(&place)?;
    }
    set_modified(&place, modified(entry.header()), 0)?;
    xattrs::set(entry, &place)?;
    if is_renewed { set_opaque(root, &above.join(name)) } else { Ok(()) }
}

/// Makes a directory, also in the place of one that the layer hides.
fn make_parent(root: &Root, path: &Path) -> io::Result<OwnedFd> {
    // Below what is hidden nothing is there: it can only be the last that is found.
    let find = |above| Some((above, root.find(above, OFlag::O_PATH | OFlag::O_NOFOLLOW).ok()?));
    if let Some((last, found)) = path.ancestors().find_map(find)
        && File::from(found).metadata()?.file_type().is_char_device()
        && let (Some(above), Some(name)) = (last.parent(), last.file_name())
    {
        unlinkat(root.find(above, OFlag::O_PATH)?, name, UnlinkatFlags::NoRemoveDir)?;
        root.make_directory(last)?;
        set_opaque(root, last)?;
    }
    root.make_directory(path)
}

fn set_opaque(root: &Root, path: &Path) -> io::Result<()> {
    let directory = root.find(path, OFlag::O_RDONLY | OFlag::O_DIRECTORY)?;
    Ok(fsetxattr(directory, COVERS, b"y", XattrFlags::empty())?)
}

/// Whether nothing of lower layers is to be seen. The kernel looks for the mark in a layer's directories only, not at its
/// root.
pub(super) fn covers_all(layer: &Path) -> bool {
    getxattr(layer, COVERS, &mut [0; 1]).is_ok()
}

/// Says to overlayfs, in its own way, that lower layers do not count here.
pub(super) fn hide(root: &Root, above: &Path, mark: &[u8]) -> io::Result<()> {
    hide_in(&make_parent(root, above)?, (root, above), mark)
}

fn hide_in(directory: &OwnedFd, (root, above): (&Root, &Path), mark: &[u8]) -> io::Result<()> {
    if mark == OPAQUE {
        return set_opaque(root, above);
    }
    let hidden = mark.strip_prefix(WHITEOUT).unwrap_or(mark);
    let (kind, name) = (SFlag::S_IFCHR, OsStr::from_bytes(hidden));
    match mknodat(directory, name, kind, Mode::empty(), makedev(0, 0)) {
        // The layer itself has something there, and of a directory only that.
        Err(Errno::EEXIST) => {
            let there = fs::symlink_metadata(proc_fd_path(directory).join(name))?;
            if there.is_dir() { set_opaque(root, &above.join(name)) } else { Ok(()) }
        }
        made => Ok(made?),
    }
}

/// Counts what is read.
struct Counted<R> {
    content: R,
    count: Rc<Cell<u64>>,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.content.read(buffer)?;
        self.count.set(self.count.get() + count as u64);
        Ok(count)
    }
}

struct Hashing<R> {
    inner: R,
    context: Context,
    size: u64,
    /// What was read of the archive, if it is unpacked.
    packed: Rc<Cell<u64>>,
    /// Where it is unpacked.
    place: Option<File>,
}

impl<R: Read> Hashing<R> {
    fn new(inner: R, place: Option<File>) -> Self {
        let packed = Rc::new(Cell::new(u64::MAX));
        Self { inner, context: Context::new(&SHA256), size: 0, packed, place }
    }

    /// Reads the rest, for the digest of all.
    fn finish(mut self) -> io::Result<String> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(digest_text(&self.context.finish()))
    }

    fn check(self, digest: &str) -> io::Result<()> {
        let found = self.finish()?;
        if digest == found {
            return Ok(());
        }
        Err(io::Error::other(format!("digest mismatch: got {found}")))
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.context.update(&buffer[..count]);
        self.place.as_ref().map_or(Ok(()), |place| disk_space::take(count, place))?;
        self.size += count as u64;
        let most = disk_space::unpacked_max(self.packed.get());
        if self.size > most {
            return Err(io::Error::other(format!("the extracted layer exceeds {most} bytes")));
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::write::GzEncoder;

    use super::*;

    fn archive(entries: &[(&str, &str)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (name, content) in entries {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o644);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(0);
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_cksum();
            builder.append(&header, content.as_bytes()).expect("packed");
        }
        builder.into_inner().expect("packed")
    }

    fn digest(content: &[u8]) -> String {
        digest_text(&ring::digest::digest(&SHA256, content))
    }

    fn awaited() -> CancellationToken {
        CancellationToken::new()
    }

    #[test]
    fn layers_are_checked_by_their_plain_content() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let plain = archive(&[("a/b", "hello")]);
        let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(&plain).expect("packed");
        let packed = packed.finish().expect("packed");
        let packed_by_zstd = zstd::encode_all(&plain[..], 0).expect("packed");
        for (name, archive) in [("plain", &plain), ("gzip", &packed), ("zstd", &packed_by_zstd)] {
            let place = work.path().join(name);
            unpack(&archive[..], &digest(&plain), &place, true, &awaited()).expect("unpacked");
            assert_eq!(fs::read_to_string(place.join("a/b")).expect("a file"), "hello");
        }
        let error = unpack(&plain[..], &digest(b"x"), &work.path().join("wrong"), true, &awaited());
        assert!(error.expect_err("another digest").to_string().contains("digest mismatch"));
    }

    #[test]
    fn unusual_but_valid_layers_are_extracted() {
        use std::os::unix::fs::MetadataExt;
        let work = tempfile::tempdir().expect("a temporary directory");
        let mut builder = tar::Builder::new(Vec::new());
        for (name, kind, time) in [
            ("d", tar::EntryType::Directory, 5),
            ("d/fifo", tar::EntryType::Fifo, 6),
            ("x", tar::EntryType::Regular, 0),
        ] {
            if name == "x" {
                let records =
                    [("SCHILY.xattr.user.a", &b"\n\n1"[..]), ("path", &b"d/two\nlines"[..])];
                builder.append_pax_extensions(records).expect("records");
            }
            let mut header = tar::Header::from_byte_slice(&archive(&[("a", "")])[..512]).clone();
            header.set_entry_type(kind);
            header.set_mode(0o755);
            header.set_mtime(time);
            builder.append_data(&mut header, name, io::empty()).expect("an entry");
        }
        let names: Vec<_> = (0..500).map(|it| format!("{}{it}/f", "a/".repeat(45))).collect();
        let implicit = archive(&names.iter().map(|it| (it.as_str(), "")).collect::<Vec<_>>());
        let plain = [builder.get_ref().clone(), implicit].concat();
        let packed = [
            vec![0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0],
            zstd::encode_all(&plain[..], 0).expect("compressed"),
        ]
        .concat();
        let place = work.path().join("layer");
        unpack(&packed[..], &digest(&plain), &place, true, &awaited()).expect("extracted");
        let files =
            ["d", "d/fifo", "d/two\nlines"].map(|it| fs::metadata(place.join(it)).expect(it));
        assert!(files[1].file_type().is_fifo() && place.join(&names[499]).exists());
        assert_eq!(files.map(|it| it.mtime()), [5, 6, 0]);
        let mut value = [0_u8; 3];
        if getxattr(place.join("d/two\nlines"), "user.a", &mut value)
            == Err(rustix::io::Errno::NOTSUP)
        {
            return agent_sys::testing::skip("requires extended attributes");
        }
        assert_eq!(&value, b"\n\n1");
    }

    #[test]
    fn nothing_leaves_the_layer() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let hostile = archive(&[("../escaped", "x")]);
        let place = work.path().join("layer");
        let unpacked = unpack(&hostile[..], &digest(&hostile), &place, true, &awaited());
        assert!(unpacked.expect_err("refused").to_string().contains("escapes the layer"));
        assert!(!work.path().join("escaped").exists());
    }

    /// Needs root, and says so.
    #[test]
    fn whiteouts_are_those_of_overlayfs() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let layer = archive(&[("etc/.wh.passwd", ""), ("opt/.wh..wh..opq", "")]);
        let place = work.path().join("layer");
        unpack(&layer[..], &digest(&layer), &place, true, &awaited()).expect("unpacked");
        let hidden = fs::symlink_metadata(place.join("etc/passwd")).expect("a whiteout");
        assert!(hidden.file_type().is_char_device());
        assert_eq!(fs::read_dir(place.join("opt")).expect("a directory").count(), 0);
    }

    /// Needs root, and says so.
    #[test]
    fn what_a_layer_hides_it_may_have_itself() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let files =
            [(".wh.srv", ""), ("srv/new", "x"), ("srv/.wh.a", ""), ("b/c", "y"), (".wh.b", "")];
        let layer = archive(&files);
        let place = work.path().join("layer");
        unpack(&layer[..], &digest(&layer), &place, true, &awaited()).expect("unpacked");
        assert_eq!(fs::read_to_string(place.join("srv/new")).expect("a file"), "x");
        assert_eq!(fs::read_to_string(place.join("b/c")).expect("a file"), "y");
    }

    #[test]
    fn only_digests_are_names() {
        let digest = format!("sha256:{}", "Ab".repeat(32));
        assert_eq!(name(&digest), Some("ab".repeat(16)));
        for text in ["", "sha256:", "sha256:../..", &digest[1..], &digest[..70]] {
            assert_eq!(name(text), None);
        }
    }
}

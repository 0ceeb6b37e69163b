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
use agent_shim::container::image_root::DEVICES;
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

use super::implied;
use super::pax::PaxFilter;
use super::xattrs;
use crate::download::digest_text;

/// Prefix of a whiteout, which hides the file with the rest of the name in lower layers.
pub(super) const WHITEOUT: &[u8] = b".wh.";
/// The opaque whiteout, which hides all lower entries of its directory.
pub(super) const OPAQUE: &[u8] = b".wh..wh..opq";

/// Maximum number of parent directories without an entry. A few bytes can imply thousands.
const IMPLIED_DIRECTORIES_MAX: usize = 1_000_000;
/// The memory for directories whose modification time is still to be set.
const PENDING_BYTES_MAX: usize = 64 << 20;
/// The memory limit of the xz decoder, twice what its highest level needs.
const XZ_MEMORY_BYTES: u64 = 128 << 20;

/// The overlayfs attribute of an opaque directory.
const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

/// Returns the directory name of a layer: half its digest, because mount options are limited in length.
pub(super) fn name(digest: &str) -> Option<String> {
    let digits = digest.strip_prefix("sha256:").filter(|digits| digits.len() == 64)?;
    digits.bytes().all(|it| it.is_ascii_hexdigit()).then(|| digits[..32].to_lowercase())
}

/// Extracts a layer into a new directory and verifies its uncompressed digest. With `is_stacked`, whiteouts are
/// converted to the overlayfs format.
pub(super) fn unpack(
    archive: impl Read,
    digest: &str,
    directory: &Path,
    is_stacked: bool,
    cancelled: &CancellationToken,
) -> io::Result<()> {
    fs::create_dir(directory)?;
    let destination = File::open(directory)?;
    let compressed = Rc::new(Cell::new(0));
    let archive = CountingReader { content: archive, count: Rc::clone(&compressed) };
    let content = Cancellable { content: decompress(archive)?, cancelled };
    let mut content =
        HashingReader { compressed, ..HashingReader::new(content, Some(destination)) };
    unpack_tar(&mut content, directory, is_stacked)?;
    // The digest includes the bytes after the end of the archive.
    content.check(digest)
}

/// Verifies a compressed archive against `digest`, and returns the digest of its uncompressed content.
pub(super) fn digest_of(
    archive: impl Read,
    digest: &str,
    cancelled: &CancellationToken,
) -> io::Result<String> {
    let mut archive = HashingReader::new(Cancellable { content: archive, cancelled }, None);
    let found = HashingReader::new(decompress(&mut archive)?, None).finish()?;
    archive.check(digest)?;
    Ok(found)
}

/// Decompresses an archive according to its magic bytes.
pub(super) fn decompress<'a>(mut archive: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut first = Vec::new();
    archive.by_ref().take(7).read_to_end(&mut first)?;
    let kind = first.clone();
    let input = BufReader::new(io::Cursor::new(first).chain(archive));
    match kind[..] {
        [0x1f, 0x8b, ..] => Ok(Box::new(MultiGzDecoder::new(input))),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y'] => {
            Ok(Box::new(bzip2::read::MultiBzDecoder::new(input)))
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, _] => {
            let stream = Stream::new_stream_decoder(XZ_MEMORY_BYTES, CONCATENATED)?;
            Ok(Box::new(liblzma::read::XzDecoder::new_stream(input, stream)))
        }
        // A zstd stream may begin with a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Ok(Box::new(zstd::Decoder::with_buffer(input)?))
        }
        _ => Ok(Box::new(input)),
    }
}

/// Extracts the entries, except for devices that would give access to the host. Symlinks resolve within the layer.
fn unpack_tar(content: &mut impl Read, directory: &Path, is_stacked: bool) -> io::Result<()> {
    let root = Root::open(directory)?;
    let disk = File::open(directory)?;
    let (mut implied, mut directories, mut pending_bytes) = (0, Vec::new(), 0);
    tar_entries::each(PaxFilter::new(content), |entry| -> io::Result<()> {
        let kind = entry.header().entry_type();
        if kind.is_character_special() && harmless_device(entry.header()).is_none()
            || kind.is_block_special()
            || kind.is_pax_global_extensions()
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
        // Skips the entry of the layer's root.
        let Some(name) = path.file_name() else { return Ok(()) };
        let parent_path = Path::new("/").join(path.parent().unwrap_or(Path::new("")));
        let parent = if let Ok(found) = root.find(&parent_path, OFlag::O_PATH | OFlag::O_DIRECTORY)
        {
            found
        } else {
            let missing = parent_path
                .ancestors()
                .take_while(|it| root.find(it, OFlag::O_PATH).is_err())
                .count();
            disk_space::check(missing * disk_space::BLOCK_BYTES, &disk)?;
            implied += missing;
            if implied > IMPLIED_DIRECTORIES_MAX {
                return Err(io::Error::other(
                    "too many files are in directories that have no entry in the layer",
                ));
            }
            let created = make_parent(&root, &parent_path).map_err(failed)?;
            parent_path.ancestors().take(missing).for_each(|path| implied::mark(&root, path));
            created
        };
        if is_stacked && name.as_bytes().starts_with(WHITEOUT) {
            return whiteout_in(&parent, (&root, &parent_path), name.as_bytes()).map_err(failed);
        }
        let is_directory = kind.is_dir() || entry.path_bytes().ends_with(b"/");
        if is_directory && pending_bytes < PENDING_BYTES_MAX {
            pending_bytes += path.as_os_str().len() + size_of::<(PathBuf, i64)>();
            directories.push((parent_path.join(name), modified(entry.header())));
        }
        unpack_one(entry, &parent, (&root, &parent_path, name), is_directory).map_err(failed)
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

/// Returns the number of a character device that every container may use, if this process can create it.
fn harmless_device(header: &tar::Header) -> Option<u64> {
    let number = (header.device_major().ok()??.into(), header.device_minor().ok()??.into());
    let is_harmless = DEVICES.iter().any(|(_, harmless)| *harmless == number);
    (is_harmless && nix::unistd::geteuid().is_root()).then(|| makedev(number.0, number.1))
}

/// Creates a FIFO or a harmless device.
fn create_node(header: &tar::Header, path: &Path) -> io::Result<()> {
    match harmless_device(header).filter(|_| !header.entry_type().is_fifo()) {
        None => nix::unistd::mkfifo(path, Mode::empty())?,
        Some(number) => match nix::sys::stat::mknod(path, SFlag::S_IFCHR, Mode::empty(), number) {
            // The agent lacks `CAP_MKNOD`.
            Err(Errno::EPERM) => drop(File::create_new(path)?),
            created => created?,
        },
    }
    if nix::unistd::geteuid().is_root() {
        lchown(path, header.uid()?.try_into().ok(), header.gid()?.try_into().ok())?;
    }
    fs::set_permissions(path, PermissionsExt::from_mode(header.mode()?))
}

fn unpack_one<R: Read>(
    entry: &mut tar::Entry<'_, R>,
    parent: &OwnedFd,
    (root, parent_path, name): (&Root, &Path, &OsStr),
    is_directory: bool,
) -> io::Result<()> {
    let destination = proc_fd_path(parent).join(name);
    let existing = fs::symlink_metadata(&destination).ok().map(|existing| existing.file_type());
    if is_directory && existing.is_some_and(|existing| existing.is_symlink()) {
        // Later entries below this path are extracted to the symlink's target.
        return Ok(());
    }
    // A directory that replaces a whiteout is opaque.
    let replaces_whiteout =
        is_directory && existing.is_some_and(|existing| existing.is_char_device());
    if existing.is_some_and(|existing| !existing.is_dir()) {
        fs::remove_file(&destination)?;
    } else if existing.is_some() && !is_directory {
        agent_sys::remove::remove(&destination)?;
    }
    if entry.header().entry_type().is_hard_link() {
        let to = entry.link_name()?.unwrap_or_default();
        let to = root.find(&Path::new("/").join(to), OFlag::O_PATH | OFlag::O_NOFOLLOW)?;
        return Ok(linkat(&to, "", parent, name, AtFlags::AT_EMPTY_PATH)?);
    }
    if entry.header().entry_type().is_fifo() || entry.header().entry_type().is_character_special() {
        create_node(entry.header(), &destination)?;
    } else {
        // The `tar` crate would turn a time of 0 into 1.
        entry.set_preserve_mtime(false);
        entry.unpack(&destination)?;
    }
    set_modified(&destination, modified(entry.header()), 0)?;
    xattrs::set(entry, &destination)?;
    if is_directory && existing.is_some() {
        implied::unmark(&destination);
    }
    if replaces_whiteout { set_opaque(root, &parent_path.join(name)) } else { Ok(()) }
}

/// Creates a directory, replacing a whiteout on its path.
fn make_parent(root: &Root, path: &Path) -> io::Result<OwnedFd> {
    // Nothing exists below a whiteout, so only the deepest existing ancestor can be one.
    let find = |parent_path| {
        Some((parent_path, root.find(parent_path, OFlag::O_PATH | OFlag::O_NOFOLLOW).ok()?))
    };
    if let Some((last, found)) = path.ancestors().find_map(find)
        && File::from(found).metadata()?.file_type().is_char_device()
        && let (Some(parent_path), Some(name)) = (last.parent(), last.file_name())
    {
        unlinkat(root.find(parent_path, OFlag::O_PATH)?, name, UnlinkatFlags::NoRemoveDir)?;
        root.make_directory(last)?;
        set_opaque(root, last)?;
    }
    root.make_directory(path)
}

fn set_opaque(root: &Root, path: &Path) -> io::Result<()> {
    let directory = root.find(path, OFlag::O_RDONLY | OFlag::O_DIRECTORY)?;
    Ok(fsetxattr(directory, OPAQUE_XATTR, b"y", XattrFlags::empty())?)
}

/// Returns whether a directory is opaque. The kernel ignores the attribute on a layer's root.
pub(super) fn is_opaque(directory: &Path) -> bool {
    getxattr(directory, OPAQUE_XATTR, &mut [0; 1]).is_ok()
}

/// Creates an overlayfs whiteout or opaque directory.
pub(super) fn hide(root: &Root, parent_path: &Path, whiteout: &[u8]) -> io::Result<()> {
    whiteout_in(&make_parent(root, parent_path)?, (root, parent_path), whiteout)
}

fn whiteout_in(
    directory: &OwnedFd,
    (root, parent_path): (&Root, &Path),
    whiteout: &[u8],
) -> io::Result<()> {
    if whiteout == OPAQUE {
        return set_opaque(root, parent_path);
    }
    let hidden = whiteout.strip_prefix(WHITEOUT).unwrap_or(whiteout);
    let (kind, name) = (SFlag::S_IFCHR, OsStr::from_bytes(hidden));
    match mknodat(directory, name, kind, Mode::empty(), makedev(0, 0)) {
        // The layer has its own entry of that name. A directory becomes opaque.
        Err(Errno::EEXIST) => {
            let existing = fs::symlink_metadata(proc_fd_path(directory).join(name))?;
            if existing.is_dir() { set_opaque(root, &parent_path.join(name)) } else { Ok(()) }
        }
        created => Ok(created?),
    }
}

/// Counts the bytes read.
struct CountingReader<R> {
    content: R,
    count: Rc<Cell<u64>>,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.content.read(buffer)?;
        self.count.set(self.count.get() + count as u64);
        Ok(count)
    }
}

struct HashingReader<R> {
    inner: R,
    context: Context,
    size: u64,
    /// Compressed bytes read so far, during extraction.
    compressed: Rc<Cell<u64>>,
    /// The extraction directory.
    destination: Option<File>,
}

impl<R: Read> HashingReader<R> {
    fn new(inner: R, destination: Option<File>) -> Self {
        let compressed = Rc::new(Cell::new(u64::MAX));
        Self { inner, context: Context::new(&SHA256), size: 0, compressed, destination }
    }

    /// Reads the remaining input and returns the digest.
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

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.context.update(&buffer[..count]);
        self.destination
            .as_ref()
            .map_or(Ok(()), |destination| disk_space::check(count, destination))?;
        self.size += count as u64;
        let max = disk_space::extracted_max(self.compressed.get());
        if self.size > max {
            return Err(io::Error::other(format!("the extracted layer exceeds {max} bytes")));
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
            builder.append(&header, content.as_bytes()).expect("archived");
        }
        builder.into_inner().expect("archived")
    }

    fn digest(content: &[u8]) -> String {
        digest_text(&ring::digest::digest(&SHA256, content))
    }

    fn not_cancelled() -> CancellationToken {
        CancellationToken::new()
    }

    #[test]
    fn layers_are_verified_by_their_uncompressed_digest() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let plain = archive(&[("a/b", "hello")]);
        let mut compressed = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        compressed.write_all(&plain).expect("archived");
        let compressed = compressed.finish().expect("archived");
        let zstd_compressed = zstd::encode_all(&plain[..], 0).expect("archived");
        for (name, archive) in
            [("plain", &plain), ("gzip", &compressed), ("zstd", &zstd_compressed)]
        {
            let destination = work.path().join(name);
            unpack(&archive[..], &digest(&plain), &destination, true, &not_cancelled())
                .expect("extracted");
            assert_eq!(fs::read_to_string(destination.join("a/b")).expect("a file"), "hello");
        }
        let error =
            unpack(&plain[..], &digest(b"x"), &work.path().join("wrong"), true, &not_cancelled());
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
        let compressed = [
            vec![0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0],
            zstd::encode_all(&plain[..], 0).expect("compressed"),
        ]
        .concat();
        let destination = work.path().join("layer");
        unpack(&compressed[..], &digest(&plain), &destination, true, &not_cancelled())
            .expect("extracted");
        let files =
            ["d", "d/fifo", "d/two\nlines"].map(|it| fs::metadata(destination.join(it)).expect(it));
        assert!(files[1].file_type().is_fifo() && destination.join(&names[499]).exists());
        assert_eq!(files.map(|it| it.mtime()), [5, 6, 0]);
        let mut value = [0_u8; 3];
        if getxattr(destination.join("d/two\nlines"), "user.a", &mut value)
            == Err(rustix::io::Errno::NOTSUP)
        {
            return agent_sys::testing::skip("requires extended attributes");
        }
        assert_eq!(&value, b"\n\n1");
    }

    #[test]
    fn entries_cannot_escape_the_layer() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let hostile = archive(&[("../escaped", "x")]);
        let destination = work.path().join("layer");
        let unpacked =
            unpack(&hostile[..], &digest(&hostile), &destination, true, &not_cancelled());
        assert!(unpacked.expect_err("rejected").to_string().contains("escapes the layer"));
        assert!(!work.path().join("escaped").exists());
    }

    /// Skipped unless run as root.
    #[test]
    fn whiteouts_are_converted_for_overlayfs() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let layer = archive(&[("etc/.wh.passwd", ""), ("opt/.wh..wh..opq", "")]);
        let destination = work.path().join("layer");
        unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled())
            .expect("extracted");
        let hidden = fs::symlink_metadata(destination.join("etc/passwd")).expect("a whiteout");
        assert!(hidden.file_type().is_char_device());
        assert_eq!(fs::read_dir(destination.join("opt")).expect("a directory").count(), 0);
    }

    /// Skipped unless run as root.
    #[test]
    fn a_layer_may_replace_what_it_whites_out() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let files =
            [(".wh.srv", ""), ("srv/new", "x"), ("srv/.wh.a", ""), ("b/c", "y"), (".wh.b", "")];
        let layer = archive(&files);
        let destination = work.path().join("layer");
        unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled())
            .expect("extracted");
        assert_eq!(fs::read_to_string(destination.join("srv/new")).expect("a file"), "x");
        assert_eq!(fs::read_to_string(destination.join("b/c")).expect("a file"), "y");
    }

    #[test]
    fn only_valid_digests_have_layer_names() {
        let digest = format!("sha256:{}", "Ab".repeat(32));
        assert_eq!(name(&digest), Some("ab".repeat(16)));
        for text in ["", "sha256:", "sha256:../..", &digest[1..], &digest[..70]] {
            assert_eq!(name(text), None);
        }
    }

    #[test]
    fn a_layer_may_end_without_padding_but_not_within_a_file() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let complete = archive(&[("a", "hello")]);
        for (length, is_valid) in [(517, true), (600, true), (516, false)] {
            let (layer, destination) = (&complete[..length], work.path().join(length.to_string()));
            let result = unpack(layer, &digest(layer), &destination, true, &not_cancelled());
            assert_eq!(result.is_ok(), is_valid, "{length}: {result:?}");
        }
    }

    #[test]
    fn only_harmless_devices_are_extracted() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let mut builder = tar::Builder::new(Vec::new());
        for (name, minor) in [("null", 3), ("mem", 1)] {
            let mut header = tar::Header::from_byte_slice(&archive(&[("a", "")])[..512]).clone();
            header.set_entry_type(tar::EntryType::Char);
            header
                .set_device_major(1)
                .and_then(|()| header.set_device_minor(minor))
                .expect("numbers");
            builder.append_data(&mut header, name, io::empty()).expect("an entry");
        }
        let (layer, destination) =
            (builder.into_inner().expect("archived"), work.path().join("layer"));
        unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled())
            .expect("extracted");
        assert_eq!(["null", "mem"].map(|name| destination.join(name).exists()), [true, false]);
    }

    #[test]
    fn an_implied_directory_keeps_the_mode_of_a_lower_layer() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let extract = |name: &str, files: &[(&str, &str)]| {
            let (layer, destination) = (archive(files), work.path().join(name));
            unpack(&layer[..], &digest(&layer), &destination, true, &not_cancelled())
                .expect("extracted");
            destination
        };
        // The helper gives every entry the mode 644.
        let lower = extract("lower", &[("var/", ""), ("var/tmp/", ""), ("hidden/", "")]);
        let upper =
            extract("upper", &[("var/tmp/x", ""), ("hidden/.wh..wh..opq", ""), ("new/x", "")]);
        let mode = |path: PathBuf| fs::metadata(path).ok().map(|it| it.mode() & 0o777);
        let (layers, [fix, flat]) =
            ([lower, upper], ["fix", "flat"].map(|name| work.path().join(name)));
        assert!(implied::create_correction(&layers, &fix).expect("created"));
        assert_eq!(
            ["var", "var/tmp", "new"].map(|it| mode(fix.join(it))),
            [Some(0o644), Some(0o644), None]
        );
        assert!(
            !implied::create_correction(&layers[1..], &work.path().join("none")).expect("checked")
        );
        super::super::flat::join(&layers, &flat).expect("flattened");
        assert_eq!(["var/tmp", "new"].map(|it| mode(flat.join(it))), [Some(0o644), Some(0o755)]);
    }
}

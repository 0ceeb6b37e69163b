//! The two ends of a copy with the rules of `docker cp`. One runs in the container, and the other in the client, which
//! does not trust the archive.

mod destination;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tar::{Builder, Header};

pub use self::destination::{Destination, Purpose};
use crate::attributes::Attributes;

const UNSUPPORTED: &str = "only files, directories and links can be copied";

/// The file or directory to copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub path: String,
    /// Whether a symlink at `path` stands for its target.
    pub follows_link: bool,
}

impl Source {
    /// Returns the name of the archive's top entry, or `None` if the path stands for the content of a directory.
    pub fn name(&self) -> Option<String> {
        let last = self.path.trim_end_matches('/').rsplit('/').next();
        last.filter(|it| !["", ".", ".."].contains(it)).map(str::to_owned)
    }

    /// Writes the archive. It skips the sockets, FIFOs and devices in a directory.
    pub fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let mut top = PathBuf::from(&self.path);
        if self.follows_link {
            top = top.canonicalize().map_err(failed("read", &top))?;
        }
        if top.symlink_metadata().is_ok_and(|it| !it.is_file() && !it.is_dir() && !it.is_symlink())
        {
            return Err(failed("read", &top)(io::Error::other(UNSUPPORTED)));
        }
        // Dropping it would add the end marker after a failure too.
        let mut archive = ManuallyDrop::new(Builder::new(output));
        let mut pending = vec![(top, PathBuf::from(self.name().unwrap_or_default()))];
        while let Some((path, name)) = pending.pop() {
            append(&mut archive, (&path, &name), &mut pending).map_err(failed("read", &path))?;
        }
        archive.finish()
    }
}

/// Appends one entry, and adds the children of a directory to `pending`.
fn append(
    archive: &mut Builder<&mut dyn Write>,
    (path, name): (&Path, &Path),
    pending: &mut Vec<(PathBuf, PathBuf)>,
) -> io::Result<()> {
    let (metadata, mut header) = (path.symlink_metadata()?, Header::new_gnu());
    header.set_metadata(&metadata);
    if metadata.is_dir() {
        for child in fs::read_dir(path)? {
            let child = child?.file_name();
            pending.push((path.join(&child), name.join(&child)));
        }
        if !name.as_os_str().is_empty() {
            Attributes::read(path)?.append(&mut header, archive)?;
            archive.append_data(&mut header, name, io::empty())?;
        }
    } else if metadata.is_symlink() {
        let target = path.read_link()?;
        match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
            Ok(()) => archive.append_data(&mut header, name, io::empty())?,
            Err(_) => archive.append_link(&mut header, name, &target)?,
        }
    } else if metadata.is_file() {
        let mut content = open(path)?.take(metadata.len());
        Attributes::read(path)?.append(&mut header, archive)?;
        archive.append_data(&mut header, name, Exact(&mut content))?;
    }
    Ok(())
}

/// Fails if a file ends before the size in its header.
struct Exact<'a>(&'a mut io::Take<File>);

impl Read for Exact<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 => Err(io::Error::other("the file shrank while it was copied")),
            count => Ok(count),
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error + use<> {
    let action = format!("cannot {verb} {}", path.display());
    move |error| io::Error::new(error.kind(), format!("{action}: {error}"))
}

//! Keeps the files of a volume that are about to be overwritten in place, and reads the files of kept copies.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use agent_containers::storage::kept_copies::{self, Origin, REPLACED};
use agent_containers::volume_archive::{self, StagedImport};
use agent_model::volume::Volume;
use agent_sys::file::{optional, proc_fd_path};
use backup::orders;

use super::copy_store::Claim;
use super::host::Host;

/// Opens a path below a directory without following a symlink, because a task may have chosen its target.
fn open_below(directory: &Path, path: &str) -> io::Result<File> {
    let mut found = File::open(directory)?;
    for part in Path::new(path).components() {
        let Component::Normal(name) = part else {
            return Err(io::Error::new(
                ErrorKind::InvalidInput,
                "the path must be relative, without '..'",
            ));
        };
        if !found.metadata()?.is_dir() {
            let cause = format!("a parent of {path} is a symlink or a file");
            return Err(io::Error::new(ErrorKind::InvalidInput, cause));
        }
        let flags = libc::O_PATH | libc::O_NOFOLLOW;
        found =
            File::options().read(true).custom_flags(flags).open(proc_fd_path(&found).join(name))?;
    }
    Ok(found)
}

/// Opens a file or directory of a kept copy, which is not deleted while the claim exists.
pub(crate) fn open(host: &Host, copy: &str, path: &str) -> io::Result<(File, Arc<Claim>)> {
    let copy = host.kept.open(copy)?;
    let found = optional(open_below(&copy.data, path))?.map(|file| (file, copy.claim));
    found.ok_or_else(|| io::Error::new(ErrorKind::NotFound, format!("the copy has no {path}")))
}

/// A new copy, which is marked as incomplete until it is finished.
struct Keeping<'a> {
    host: &'a Host,
    id: String,
    kept: PathBuf,
    data: PathBuf,
    origin: Origin,
}

impl<'a> Keeping<'a> {
    fn start(host: &'a Host, volume: &Volume, path: &str) -> io::Result<Self> {
        let id = uuid::Uuid::new_v4().to_string();
        let kept = kept_copies::create(&host.create(REPLACED)?, &id)?;
        let origin = Origin { overwritten: Some(path.into()), ..Origin::of(volume) };
        origin.write(&kept, fs::read(host.directories.merge_record(volume)).ok().as_deref());
        let data = kept.join(&volume.id);
        fs::create_dir(&data).map(|()| Self { host, id, kept, data, origin })
    }

    fn finish(self, is_intact: bool) -> io::Result<String> {
        durable_file::sync_filesystem(&self.kept)?;
        Origin { is_intact, ..self.origin }.write(&self.kept, None);
        durable_file::sync_filesystem(&self.kept)?;
        self.host.directories.new_copies().notify_one();
        Ok(self.id)
    }

    /// Fills it with a file or directory, under its path in the volume.
    fn copy(&self, top: &File, path: &str) -> io::Result<()> {
        let (input, output) = io::pipe()?;
        let copied = std::thread::scope(|scope| {
            let writer = scope.spawn(move || {
                let mut archive = tar::Builder::new(output);
                volume_archive::export_entry((top, Path::new(path)), &mut archive, |_| Ok(()))?;
                archive.finish()
            });
            let staged = StagedImport::extract(&self.data, input, u64::MAX);
            let written =
                writer.join().unwrap_or_else(|_| Err(io::Error::other("the export panicked")));
            staged.and_then(|mut staged| written.and_then(|()| staged.replace()))
        });
        copied
            .and_then(|()| self.host.check_space(0))
            .inspect_err(|_| self.host.discard(&self.kept))
    }
}

/// Copies a path of a volume that tasks may be using. Returns the id of the copy, unless the path does not exist.
pub(crate) fn keep_files(
    host: &Host,
    wanted: &orders::Volume,
    path: &str,
) -> io::Result<Option<String>> {
    let (volume, directory) = host.find_complete(wanted)?;
    let Some(top) = optional(open_below(&directory, path))? else { return Ok(None) };
    let keeping = Keeping::start(host, &volume, path)?;
    keeping.copy(&top, path)?;
    // Files that change meanwhile need not fit together, so it is no sure replacement for the whole volume.
    keeping.finish(!path.is_empty()).map(Some)
}

/// Keeps all files of an unused volume, around a `replace` that runs its argument while no task can start.
pub(crate) fn keep_all(
    host: &Host,
    (volume, directory): (&Volume, &Path),
    replace: impl FnOnce(&dyn Fn() -> io::Result<()>) -> io::Result<()>,
) -> io::Result<String> {
    let keeping = Keeping::start(host, volume, "")?;
    let is_renamed = volume.disk.is_work_dirs();
    if !is_renamed {
        keeping.copy(&File::open(directory)?, "")?;
    }
    let take =
        || if is_renamed { volume_archive::move_content(directory, &keeping.data) } else { Ok(()) };
    match replace(&take) {
        Ok(()) => keeping.finish(true),
        Err(error) if volume_archive::is_empty(&keeping.data)? => {
            host.discard(&keeping.kept);
            Err(error)
        }
        Err(error) => {
            let cause = format!(
                "{error}; former files are in the copy {:.8}",
                keeping.finish(!is_renamed)?
            );
            Err(io::Error::new(error.kind(), cause))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leads_out_of_its_directory() {
        let (root, outside) =
            (tempfile::tempdir().expect("created"), tempfile::tempdir().expect("created"));
        fs::write(outside.path().join("secret"), "x").expect("written");
        std::os::unix::fs::symlink(outside.path(), root.path().join("link")).expect("linked");
        let kind = |path| open_below(root.path(), path).map(drop).map_err(|error| error.kind());
        assert_eq!(["link/secret", "../a", "/etc"].map(kind), [Err(ErrorKind::InvalidInput); 3]);
        assert_eq!(["", "missing"].map(kind), [Ok(()), Err(ErrorKind::NotFound)]);
        let link = open_below(root.path(), "link").expect("opened");
        assert!(link.metadata().expect("read").is_symlink());
    }
}

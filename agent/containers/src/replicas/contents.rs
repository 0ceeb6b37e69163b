//! Finds what a replica has outside its volumes, which a move to another agent would lose.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use agent_shim::container::image_root;
use agent_sys::file::optional;
use agent_sys::root::Root;
use nix::fcntl::OFlag;
use task_preparation::replica::{Contents, ReplicaStatus};

use super::record::Record;
use super::{Replicas, layer};

/// Runtime state, caches and logs, by their paths and by their names.
const DISPOSABLE_PATHS: [&str; 5] = ["/run", "/var/run", "/var/lock", "/var/cache", "/var/log"];
const DISPOSABLE_NAMES: [&str; 3] = ["__pycache__", ".cache", ".npm"];
/// Entrypoints fill these directories in every new container, within [`SETUP_TIME`].
const SETUP_PATHS: [&str; 2] = ["/etc", "/tmp"];
const SETUP_TIME: Duration = Duration::from_secs(15);
/// Temporary files, by the name of a directory above them and by their extension. They keep a container in place only if no
/// operator has requested its move.
const TEMPORARY_DIRECTORIES: [&str; 5] = ["tmp", "temp", "cache", "log", "logs"];
const TEMPORARY_EXTENSIONS: [&str; 4] = ["tmp", "log", "lock", "pyc"];
/// A layer with more entries counts as having data.
const ENTRIES_MAX: usize = 10_000;

impl Replicas {
    /// Returns whether a container runs in a replica. Does not block.
    pub fn is_replica(&self, container_id: &str) -> bool {
        self.change(container_id, |_| ()).is_some()
    }

    /// Inspects a container, with its init process if it still runs. Returns `None` if the result is unknown.
    pub fn inspect(&self, container_id: &str, pid: Option<i32>) -> Option<ReplicaStatus> {
        let record = self.used_by(container_id)?;
        let (changes, created_at) =
            image_root::kept_changes(&layer(&self.work_dir, &record.launch))?;
        let store = self.images.layers();
        let image: Vec<Root> =
            record.layers.iter().flat_map(|name| Root::open(&store.join(name))).collect();
        let scan =
            |skips: fn(&Path) -> bool| find_data(&record, &image, &changes, created_at, skips);
        let (contents, is_temporary) =
            match (scan(|path| is_disposable(path) || is_temporary(path)), pid) {
                (Ok(None), _) if !matches!(scan(is_disposable), Ok(None)) => {
                    (Contents::Files, Some(true))
                }
                (Ok(None), Some(pid)) if listens(pid).ok()? => (Contents::Listener, None),
                (Ok(None), _) => (Contents::Empty, None),
                (Ok(Some(file)), _) => {
                    tracing::info!(
                        container_id,
                        ?file,
                        "the container has data outside its volumes"
                    );
                    (Contents::Files, None)
                }
                (Err(error), _) => {
                    tracing::warn!(container_id, %error, "cannot scan the writable layer");
                    (Contents::Files, None)
                }
            };
        Some(ReplicaStatus {
            contents: Some(contents),
            is_temporary,
            has_volumes: !record.baselines.is_empty(),
            ..record.launch.status
        })
    }
}

fn is_disposable(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    DISPOSABLE_PATHS.iter().any(|directory| path.starts_with(directory))
        || DISPOSABLE_NAMES.contains(&&*name)
        || name.starts_with("hsperfdata_")
        || path.extension().is_some_and(|extension| extension == "pid")
}

fn is_temporary(path: &Path) -> bool {
    let is_among = |names: &[&str], part: Option<&std::ffi::OsStr>| {
        part.and_then(|part| part.to_str()).is_some_and(|part| names.contains(&part))
    };
    is_among(&TEMPORARY_DIRECTORIES, path.file_name())
        || is_among(&TEMPORARY_EXTENSIONS, path.extension())
}

/// Returns whether a file has the size and modification time of the image's. A new owner or mode also copies a file into
/// the writable layer. `image` has the layers, lowest first.
fn is_unchanged(image: &[Root], path: &Path, file: &Metadata) -> bool {
    let version = |it: &Metadata| (it.len(), it.modified().ok());
    let find = |layer: &Root| layer.find(path, OFlag::O_PATH | OFlag::O_NOFOLLOW).ok();
    let original = image.iter().rev().find_map(find).and_then(|it| File::from(it).metadata().ok());
    original.is_some_and(|it| it.is_file() && version(&it) == version(file))
}

/// Returns the path in the container of a file with data. Empty files are mount points or locks.
fn find_data(
    record: &Record,
    image: &[Root],
    changes: &Path,
    created_at: SystemTime,
    skips: fn(&Path) -> bool,
) -> io::Result<Option<PathBuf>> {
    let (mut pending, mut visited) = (vec![(changes.to_owned(), PathBuf::from("/"))], 0);
    while let Some((directory, parent)) = pending.pop() {
        for entry in optional(fs::read_dir(directory))?.into_iter().flatten() {
            let entry = entry?;
            let path = parent.join(entry.file_name());
            visited += 1;
            if visited > ENTRIES_MAX {
                return Ok(Some(path));
            }
            let counts = !skips(&path) && !record.is_scratch(&path);
            let Some(metadata) = optional(entry.metadata())?.filter(|_| counts) else { continue };
            let is_setup = SETUP_PATHS.iter().any(|setup| path.starts_with(setup))
                && metadata.modified()? <= created_at + SETUP_TIME;
            if metadata.is_dir() {
                pending.push((entry.path(), path));
            } else if metadata.is_file()
                && metadata.len() > 0
                && !is_setup
                && !is_unchanged(image, &path, &metadata)
            {
                return Ok(Some(path));
            }
        }
    }
    Ok(None)
}

/// Returns whether the network namespace of a process accepts TCP connections from outside.
fn listens(pid: i32) -> io::Result<bool> {
    let table = |name: &str| fs::read_to_string(format!("/proc/{pid}/net/{name}"));
    let ipv6 = optional(table("tcp6"))?.unwrap_or_default();
    Ok(table("tcp")?.lines().chain(ipv6.lines()).any(is_public_listener))
}

/// Evaluates a line of `/proc/net/tcp` or `tcp6`. Every IPv6 listener counts.
fn is_public_listener(line: &str) -> bool {
    let [_, local, _, "0A", ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return false;
    };
    let ipv4 = local
        .split(':')
        .next()
        .filter(|address| address.len() == 8)
        .and_then(|address| u32::from_str_radix(address, 16).ok());
    ipv4.is_none_or(|address| !std::net::Ipv4Addr::from(address.to_ne_bytes()).is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_a_new_container_would_lack_are_data() -> io::Result<()> {
        let mut record = Record::default();
        record.launch.scratch.push("/app/build".into());
        // Each file, and whether it is data if it is written during the setup, and later.
        for (file, expected) in [
            ("data/dump.rdb", [true, true]),
            ("runs/1", [true, true]),
            ("tmp/dump.rdb", [false, true]),
            ("etc/nginx/conf.d/default.conf", [false, true]),
            ("var/cache/nginx/1", [false, false]),
            ("app/__pycache__/a.pyc", [false, false]),
            ("app/server.pid", [false, false]),
            ("app/build/a.js", [false, false]),
        ] {
            let (layer, now) = (tempfile::tempdir()?, SystemTime::now());
            let path = layer.path().join(file);
            fs::create_dir_all(path.with_file_name(""))?;
            fs::write(layer.path().join("mount-point"), "")?;
            fs::write(path, "x")?;
            for (created_at, is_data) in
                [now + SETUP_TIME, SystemTime::UNIX_EPOCH].into_iter().zip(expected)
            {
                assert_eq!(
                    find_data(&record, &[], layer.path(), created_at, is_disposable)?,
                    is_data.then(|| Path::new("/").join(file))
                );
            }
        }
        Ok(())
    }

    #[test]
    fn a_file_of_the_image_is_data_only_if_it_was_written() -> io::Result<()> {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let layer_with = |name: &str, text: &str, modified| -> io::Result<tempfile::TempDir> {
            let layer = tempfile::tempdir()?;
            fs::write(layer.path().join(name), text)?;
            File::open(layer.path().join(name))?.set_modified(at(modified))?;
            Ok(layer)
        };
        let layers = [
            layer_with("tool", "1", 1)?,
            layer_with("tool", "22", 2)?,
            layer_with("last", "3", 3)?,
        ];
        let image =
            layers.iter().map(|it| Root::open(it.path())).collect::<io::Result<Vec<_>>>()?;
        for (name, text, modified, is_data) in [
            ("tool", "22", 2, false),
            ("tool", "xx", 9, true),
            ("tool", "xxx", 2, true),
            ("tool", "1", 1, true),
            ("copy", "22", 2, true),
        ] {
            let changes = layer_with(name, text, modified)?;
            let found =
                find_data(&Record::default(), &image, changes.path(), at(5), is_disposable)?;
            assert_eq!(found.is_some(), is_data, "{name} {text} {modified}");
        }
        Ok(())
    }

    #[test]
    fn temporary_files_are_found_by_their_directory_or_extension() -> io::Result<()> {
        for (file, is_data) in [
            ("tmp/upload", false),
            ("var/tmp/a/b", false),
            ("app/tmp/cache/page", false),
            ("app/server.log", false),
            ("srv/photo.jpg", true),
            ("app/templates/page", true),
        ] {
            let layer = tempfile::tempdir()?;
            let path = layer.path().join(file);
            fs::create_dir_all(path.with_file_name(""))?;
            fs::write(path, "x")?;
            let found = find_data(
                &Record::default(),
                &[],
                layer.path(),
                SystemTime::UNIX_EPOCH,
                is_temporary,
            )?;
            assert_eq!(found.is_some(), is_data, "{file}");
        }
        Ok(())
    }

    #[test]
    fn loopback_listeners_and_connections_do_not_count() {
        let line = |address: [u8; 4], state| {
            format!("0: {:08X}:18EB 00000000:0000 {state} 0", u32::from_ne_bytes(address))
        };
        let lines = [
            line([0; 4], "0A"),
            line([127, 0, 0, 11], "0A"),
            line([10, 0, 0, 1], "01"),
            String::new(),
        ];
        assert_eq!(lines.map(|text| is_public_listener(&text)), [true, false, false, false]);
    }
}

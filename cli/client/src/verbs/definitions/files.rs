//! Reads the local files that definitions mount, and uploads them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use futures::{StreamExt, TryStreamExt};
use platform_state::secrets::FILE_BYTES_MAX;
use scheduler_core::template::{File, FileMetadata, Mount, MountSource};

use crate::client::Leader;

/// The maximum number of files, and of directories, in one mounted directory. It also ends a loop of symlinks.
const ENTRIES_MAX: usize = 1000;
const CONCURRENT_UPLOADS: usize = 4;

/// The contents of the files of one command, by their digests.
#[derive(Debug, Default)]
pub(crate) struct Files(BTreeMap<String, Vec<u8>>);

impl Files {
    /// Reads a file or a whole directory, and returns its mount at `inside`. Symlinks are followed.
    pub(crate) fn add(&mut self, local: &Path, inside: &str) -> anyhow::Result<Mount> {
        let mut remaining = FILE_BYTES_MAX;
        let added = if metadata(local)?.is_dir() {
            self.read_directory(local, &mut remaining)
                .map(|it| mount(inside, MountSource::Directory(it), None))
        } else {
            self.read(local, &mut remaining)
                .map(|it| mount(inside, MountSource::File(it.digest), Some(it.mode)))
        };
        added.with_context(|| format!("cannot upload {}", local.display()))
    }

    /// Reads a file or a whole directory with its metadata. It keeps the symlinks inside, and omits sockets, pipes and devices.
    /// The files at the paths `blanked` become empty.
    pub(crate) fn add_tree(
        &mut self,
        local: &Path,
        blanked: &[String],
    ) -> anyhow::Result<BTreeMap<String, File>> {
        self.read_tree(local, blanked).with_context(|| format!("cannot upload {}", local.display()))
    }

    /// Adds a file with this content, and returns its mount at `inside`.
    pub(crate) fn add_content(&mut self, content: Vec<u8>, inside: &str, mode: u32) -> Mount {
        mount(inside, MountSource::File(self.insert(content)), Some(mode))
    }

    /// Adds the files of another set.
    pub(crate) fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Returns whether there is nothing to upload.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Uploads the files that the masters do not have from this principal.
    pub(crate) async fn upload(&self, leader: &Leader) -> anyhow::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let uploaded = leader.call(routes::FILES).await?;
        let uploaded: BTreeSet<String> = uploaded.digests.into_iter().collect();
        let missing = self.0.iter().filter(|(digest, _)| !uploaded.contains(*digest));
        let uploads: Vec<_> = missing
            .map(|(digest, content)| {
                leader.call(routes::UPLOAD_FILE.at(digest).with_bytes(content.clone()))
            })
            .collect();
        let uploads = futures::stream::iter(uploads).buffer_unordered(CONCURRENT_UPLOADS);
        uploads.try_collect::<()>().await.context("cannot upload the files")
    }

    fn insert(&mut self, content: Vec<u8>) -> String {
        let digest = pki::fingerprint(&content);
        self.0.insert(digest.clone(), content);
        digest
    }

    fn read(&mut self, path: &Path, remaining: &mut usize) -> anyhow::Result<File> {
        let found = metadata(path)?;
        ensure!(found.is_file(), "{} is neither a regular file nor a directory", path.display());
        let mut content = Vec::new();
        let read = fs::File::open(path)
            .and_then(|it| it.take(*remaining as u64 + 1).read_to_end(&mut content));
        let Some(rest) = remaining.checked_sub(read.with_context(|| unreadable(path))?) else {
            bail!(
                "a definition can have at most {} MiB of files; put larger ones into the image",
                FILE_BYTES_MAX >> 20
            );
        };
        *remaining = rest;
        Ok(File {
            digest: self.insert(content),
            mode: found.permissions().mode() & 0o777,
            metadata: None,
        })
    }

    fn read_tree(
        &mut self,
        root: &Path,
        blanked: &[String],
    ) -> anyhow::Result<BTreeMap<String, File>> {
        let (mut tree, mut remaining, mut directories) = (BTreeMap::new(), FILE_BYTES_MAX, 0);
        let mut pending = vec![(root.to_owned(), metadata(root)?)];
        while let Some((path, found)) = pending.pop() {
            let (mut digest, mut mode, mut link) = (String::new(), found.mode() & 0o777, None);
            let text = |it: &Path| {
                it.to_str()
                    .map(str::to_owned)
                    .with_context(|| format!("the name {} is not UTF-8", it.display()))
            };
            if found.is_dir() {
                (directories, mode) = (directories + 1, found.mode() & 0o3777);
                for entry in fs::read_dir(&path).with_context(|| unreadable(&path))? {
                    let entry = entry.and_then(|it| Ok((it.path(), it.metadata()?)));
                    pending.push(entry.with_context(|| unreadable(&path))?);
                }
            } else if found.is_symlink() {
                link = Some(text(&fs::read_link(&path).with_context(|| unreadable(&path))?)?);
            } else if blanked.iter().any(|file| Path::new(file) == path) {
                digest = self.insert(Vec::new());
            } else if found.is_file() || tree.is_empty() {
                digest = self.read(&path, &mut remaining)?.digest;
            } else {
                continue;
            }
            let mtime = u32::try_from(found.mtime().max(0)).unwrap_or(u32::MAX);
            let metadata = Some(FileMetadata { uid: found.uid(), gid: found.gid(), mtime, link });
            tree.insert(text(path.strip_prefix(root)?)?, File { digest, mode, metadata });
            ensure!(
                tree.len() - directories <= ENTRIES_MAX && directories <= ENTRIES_MAX + 1,
                "it has more than {ENTRIES_MAX} files or directories; put it into the image"
            );
        }
        Ok(tree)
    }

    fn read_directory(
        &mut self,
        root: &Path,
        remaining: &mut usize,
    ) -> anyhow::Result<BTreeMap<String, File>> {
        let (mut files, mut pending, mut directories) = (BTreeMap::new(), vec![root.to_owned()], 0);
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(&directory).with_context(|| unreadable(&directory))? {
                let path = entry.with_context(|| unreadable(&directory))?.path();
                if metadata(&path)?.is_dir() {
                    directories += 1;
                    pending.push(path);
                } else {
                    let name = path.strip_prefix(root)?.to_str();
                    let name = name
                        .with_context(|| format!("the name of {} is not UTF-8", path.display()))?;
                    files.insert(name.to_owned(), self.read(&path, remaining)?);
                }
                ensure!(
                    files.len().max(directories) <= ENTRIES_MAX,
                    "it has more than {ENTRIES_MAX} files or directories; put it into the image"
                );
            }
        }
        Ok(files)
    }
}

fn mount(path: &str, source: MountSource, mode: Option<u32>) -> Mount {
    Mount {
        path: path.trim_end_matches('/').to_owned(),
        source,
        read_only: true,
        mode,
        owner: None,
    }
}

fn metadata(path: &Path) -> anyhow::Result<Metadata> {
    fs::metadata(path).with_context(|| unreadable(path))
}

fn unreadable(path: &Path) -> String {
    format!("cannot read {}", path.display())
}

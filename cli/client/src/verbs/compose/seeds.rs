//! Reads the storage that a project has, and adds the local files of uploads and volumes to a definition.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use compose::{Existing, Home, Names, Source, Workload};
use routes::types::{ServiceState, Volumes};
use scheduler_core::template::{File, FileMetadata, Mount, MountSource};

use super::inspect::details;
use super::project::{Deployed, warn};
use super::records::Records;
use crate::client::Leader;
use crate::verbs::definitions::files::Files;

/// The permissions of a config that is not a file.
const CONTENT_MODE: u32 = 0o444;

type Tree = BTreeMap<String, File>;

/// Reads the volumes and the deployed mounts of a project.
pub(super) async fn read_existing(leader: &Leader, names: Names) -> anyhow::Result<Existing> {
    let (Volumes { volumes, .. }, network, mut deployed, records) = tokio::try_join!(
        leader.call(routes::VOLUMES),
        leader.call(routes::NETWORK.query("brief", &true)),
        Deployed::read(leader, names.clone(), None),
        Records::read(leader, &names),
    )?;
    let mut existing = Existing::of_volumes(&volumes, &names.group());
    existing.sends_plaintext = network.is_encryption_on != Some(true);
    deployed.services.retain(|it| it.state != ServiceState::Removing);
    let (services, jobs) = details(leader, &deployed).await?;
    for it in services {
        let hosts = it.instances.iter().map(|instance| instance.host.as_str());
        existing.homes.extend(Home::of(&it.summary.id, (&it.template, &it.spec.lifecycle), hosts));
        existing.add(&it.summary.id, &it.template, it.instances.first().map(|it| it.host.as_str()));
    }
    existing.add_removed(&names, records.current, &volumes);
    for it in jobs {
        existing.add(&it.summary.name, &it.template, None);
    }
    Ok(existing)
}

/// Adds the uploads of a workload, and the seeds of its volumes. Unchanged files keep their deployed form, so that
/// neither another checkout nor an upgrade restarts anything.
pub(super) fn add_files(
    workload: &mut Workload,
    existing: &Existing,
    files: &mut Files,
) -> anyhow::Result<()> {
    let id = workload.id.clone();
    workload.mount_uploads(|upload| {
        let (target, read_only) = (upload.target.as_str(), !upload.is_writable);
        let path = match &upload.source {
            Source::Content(text) => {
                return Ok(files.add_content(text.clone().into_bytes(), target, CONTENT_MODE));
            }
            Source::Path(path) => Path::new(path),
        };
        let deployed = existing.mount(&id, target);
        let bare = deployed.filter(|it| read_only && it.is_uploaded() && !it.has_metadata());
        let is_unchanged = upload.secrets.is_empty()
            && bare
                .is_some_and(|old| Files::default().add(path, target).is_ok_and(|it| it == *old));
        let mount = if !upload.is_bind || is_unchanged {
            files.add(path, target)
        } else {
            files.add_tree(path, &upload.secrets).map(|tree| {
                let source =
                    MountSource::Directory(unless_same(tree, deployed.and_then(Mount::entries)));
                Mount {
                    path: target.trim_end_matches('/').into(),
                    source,
                    read_only,
                    mode: None,
                    owner: None,
                }
            })
        };
        mount.map_err(|error| upload.place.report(format!("{error:#}")))
    })?;
    add_seeds(workload, existing, files)
}

fn add_seeds(
    workload: &mut Workload,
    existing: &Existing,
    files: &mut Files,
) -> anyhow::Result<()> {
    let (seeds, id) = (workload.seeds.clone(), workload.id.clone());
    for mount in &mut workload.container_mut().mounts {
        let Some(seed) = seeds.iter().find(|seed| mount.path == seed.target) else { continue };
        let Source::Path(path) = &seed.source else { continue };
        let (path, has_metadata) = (Path::new(path), mount.has_metadata());
        let MountSource::Group(volume) = &mut mount.source else { continue };
        let exists = existing.volumes.contains_key(&volume.name);
        let plain =
            || Files::default().add(path, "").map(|it| it.entries().cloned().unwrap_or_default());
        let is_bare = exists
            && volume.origin.is_none()
            && !has_metadata
            && existing.mount(&id, &seed.target).is_some();
        if is_bare && plain().is_ok_and(|it| it == volume.seed) {
            continue;
        }
        let mut own = Files::default();
        match own.add_tree(path, &[]) {
            Ok(mut tree) => {
                if let Some(name) = &volume.subpath {
                    let file = tree.insert(String::new(), plain_directory());
                    tree.extend(file.map(|it| (name.clone(), it)));
                }
                let tree = unless_same(tree, Some(&volume.seed));
                if tree != volume.seed {
                    let is_merged = volume.subpath.is_none();
                    (volume.seed, volume.checkout) = (tree, checkout(path).filter(|_| is_merged));
                    volume.prunes.clear();
                }
                if !seed.prunes.is_empty() && volume.subpath.is_none() {
                    volume.prunes.clone_from(&seed.prunes);
                }
                files.append(own);
            }
            Err(error) if exists => {
                warn(&[seed.place.report(format!("local edits are not deployed: {error:#}"))]);
            }
            Err(error) => {
                let remedy = "or set `seed: false` in the mount's x-mesolith to start empty, and use \
                              `mesolith service import-volume`";
                return Err(seed.place.report(format!("{error:#}, {remedy}")).into());
            }
        }
    }
    Ok(())
}

/// Identifies a directory by its inode and its creation time. It keeps them when it is moved, and a clone has others.
fn checkout(directory: &Path) -> Option<String> {
    let found = directory.metadata().ok()?;
    let time = found.created().or_else(|_| found.modified()).ok()?;
    Some(format!(
        "{:x}-{:x}",
        found.ino(),
        time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()
    ))
}

fn plain_directory() -> File {
    let metadata = Some(FileMetadata { uid: 0, gid: 0, mtime: 0, link: None });
    File { digest: String::new(), mode: 0o755, metadata }
}

/// Returns the deployed files if the local ones differ only in their times.
fn unless_same(local: Tree, deployed: Option<&Tree>) -> Tree {
    let timeless = |tree: &Tree| {
        let mut copy = tree.clone();
        copy.values_mut().flat_map(|it| &mut it.metadata).for_each(|it| it.mtime = 0);
        copy
    };
    deployed.filter(|it| timeless(it) == timeless(&local)).cloned().unwrap_or(local)
}

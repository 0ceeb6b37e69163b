//! Finds the existing volume that a named volume or a path stands for, whichever directory the project is in.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use scheduler_core::template::{GroupVolume, MountSource, VolumeKind};

use super::context::{Context, EXTENSION};
use super::existing::{Backing, Existing};
use super::names::{name_of_kind, volume_name};
use crate::load::{FILE_NAMES, Project};
use crate::model::RELATIVE;
use crate::node::Node;

/// Starts the name of a volume that keeps services on the agent of their host paths. It is the whole name of an instance's own.
pub(super) const ANCHOR_PREFIX: &str = VolumeKind::ANCHOR_PREFIX;
pub(super) const EXTERNAL_PREFIX: &str = VolumeKind::EXTERNAL_PREFIX;
const ORIGIN_BYTES_MAX: usize = 1024;

/// Describes a group volume of the smallest size. An existing one keeps its origin and kind, so that another checkout restarts nothing.
pub(super) fn describe(
    context: &Context<'_>,
    name: &str,
    kind: VolumeKind,
    origin: &str,
) -> GroupVolume {
    let existing = &context.target.existing;
    let is_stored = (1..=ORIGIN_BYTES_MAX).contains(&origin.len());
    let origin =
        existing.volumes.get(name).cloned().unwrap_or_else(|| is_stored.then(|| origin.into()));
    let kind =
        if context.has_volume(name) { existing.kinds.get(name).copied() } else { Some(kind) };
    GroupVolume {
        kind,
        group: context.names.group(),
        name: name.into(),
        size: 1,
        origin,
        ..GroupVolume::default()
    }
}

/// Returns the existing volume of an entry of `volumes`. As in Docker, its `name` identifies it.
pub(super) fn find_named(
    project: &Project,
    existing: &Existing,
    (key, volume): (&str, &Node),
) -> Option<String> {
    let (name, own) = (volume.str_of("name"), volume_name(key));
    let external = format!("{EXTERNAL_PREFIX}{name}");
    if let Some(found) = existing.with_origin(name).chain(existing.with_origin(&external)).next() {
        return Some(found.clone());
    }
    // A volume that is marked as external loses the project's prefix.
    if volume.is_set("external") && name == key && existing.volumes.contains_key(&own) {
        return Some(own);
    }
    // A volume without an origin is named after its key, which is now that or a part of its `name`.
    let former = name.strip_prefix(&format!("{}_", project.name)).map(volume_name);
    // A restore of the masters can lose the origin.
    let renamed = unreserved(&own);
    let mut names = [own, renamed].into_iter().chain(former);
    names.find(|it| existing.volumes.get(it).is_some_and(Option::is_none))
}

/// Extends a name whose end states another kind. Agents and restored masters have only a volume's id.
fn unreserved(name: &str) -> String {
    let is_reserved = VolumeKind::of_unrecorded(name, None) != VolumeKind::Named;
    if is_reserved { volume_name(&format!("{name}.named")) } else { name.into() }
}

/// Chooses the name on the cluster for a new volume with this `name` in the files.
pub(super) fn new_name(project: &Project, existing: &Existing, name: &str) -> String {
    let first = project.model.entries_of("volumes").find(|(_, it)| it.str_of("name") == name);
    let key = first.map_or(name, |(key, _)| key);
    let name_of = |text: &str| unreserved(&volume_name(text));
    let own = name_of(key);
    if existing.volumes.contains_key(&own) { name_of(&format!("{key}.{name}")) } else { own }
}

impl Existing {
    /// Returns whether the files certainly declare a named volume as the project's own, so that `down -v` destroys it.
    pub fn is_declared(&self, project: &Project, name: &str) -> bool {
        let origin = self.origin(name);
        let entries = project.model.entries_of("volumes");
        let declared: Vec<_> =
            entries.filter(|it| find_named(project, self, *it).as_deref() == Some(name)).collect();
        !declared.is_empty()
            && declared.iter().all(|(key, volume)| {
                !volume.is_set("external")
                    && (origin.is_some()
                        || volume.str_of("name") == format!("{}_{key}", project.name))
            })
    }
}

fn components(path: &str) -> Vec<String> {
    let parts = Path::new(path).components().filter(|it| matches!(it, Component::Normal(_)));
    parts.map(|it| it.as_os_str().to_string_lossy().into_owned()).collect()
}

/// Returns a local path relative to the project.
pub(super) fn relative(project: &Project, path: &str) -> Vec<String> {
    let (base, own) = (components(&project.directory), components(path));
    let common = base.iter().zip(&own).take_while(|(first, second)| first == second).count();
    let parents = std::iter::repeat_n("..".to_owned(), base.len() - common);
    parents.chain(own.into_iter().skip(common)).collect()
}

/// Returns whether an anchor was created for a path of the agent.
pub(super) fn anchors(existing: &Existing, name: &str, path: &str) -> bool {
    existing.kind(name) == Some(VolumeKind::Anchor)
        && existing.origin(name).is_some_and(|it| it.split(':').any(|it| it == path))
}

/// Returns the kind of volume that a local path needs, unless it is missing.
pub(super) fn kind_of_path(project: &Project, path: &str) -> Option<VolumeKind> {
    let found = (!project.is_self_contained).then_some(Path::new(path))?.metadata().ok()?;
    Some(if found.is_dir() { VolumeKind::Directory } else { VolumeKind::File })
}

/// The bind mounts with one source.
struct Bind<'a, 'c> {
    context: &'c Context<'a>,
    source: &'a str,
    /// Each with the name of its service.
    mounts: Vec<(&'a str, &'a Node)>,
}

/// Decides the storage of every bind mount.
pub(super) fn resolve_binds<'a>(context: &Context<'a>) -> BTreeMap<&'a str, Backing> {
    let mut sources = BTreeMap::<&'a str, Vec<(&'a str, &'a Node)>>::new();
    for (&name, &service) in &context.services {
        for mount in service.items_of("volumes").iter().filter(|it| it.str_of("type") == "bind") {
            sources.entry(mount.str_of("source")).or_default().push((name, mount));
        }
    }
    let binds: Vec<_> =
        sources.into_iter().map(|(source, mounts)| Bind { context, source, mounts }).collect();
    let claimed: BTreeSet<String> =
        binds.iter().filter_map(|it| it.certain().or_else(|| it.namesake())).collect();
    binds.iter().map(|it| (it.source, it.resolve(&claimed))).collect()
}

impl<'a> Bind<'a, '_> {
    fn resolve(&self, claimed: &BTreeSet<String>) -> Backing {
        let existing = &self.context.target.existing;
        if self.is_on_host() {
            return Backing::Host;
        }
        let is_moved = |name: &&String| !claimed.contains(*name) && self.resembles(name);
        let deployed =
            || self.deployed().into_iter().filter_map(group_name).find(is_moved).cloned();
        if let Some(name) = self.certain().or_else(deployed).or_else(|| self.namesake()) {
            return Backing::Local(name);
        } else if !self.is_local() {
            return Backing::Host;
        }
        let kind = kind_of_path(self.context.project, self.source).unwrap_or(VolumeKind::Directory);
        let new = self.stems().first().map_or_default(|stem| name_of_kind(stem, kind));
        let mounts = || existing.workloads.values().flat_map(|it| &it.mounts);
        let is_unused = |name: &&String| mounts().all(|it| group_name(&it.source) != Some(*name));
        match existing.volumes.keys().filter(is_moved).find(is_unused) {
            Some(name) if self.has_moved_from(name, &new) => Backing::Local(name.clone()),
            Some(name) => Backing::Ambiguous { existing: name.clone(), new },
            None => Backing::Local(new),
        }
    }

    /// Returns whether only the Compose file is at another depth than when a volume was created, and the volume's path
    /// no longer exists.
    fn has_moved_from(&self, name: &str, own: &str) -> bool {
        let origin = self.context.target.existing.origin(name);
        name.trim_start_matches("up.") == own.trim_start_matches("up.")
            && !self.context.project.is_self_contained
            && origin.is_some_and(|it| !Path::new(it).exists())
    }

    fn deployed(&self) -> Vec<&'a MountSource> {
        let mounts = self.mounts.iter();
        mounts
            .filter_map(|(name, it)| self.context.deployed_at(name, it.str_of("target")))
            .collect()
    }

    fn setting(&self, key: &str) -> Option<&'a str> {
        self.mounts.iter().find_map(|&(_, it)| it.get(EXTENSION)?.get(key)).map(Node::as_str)
    }

    /// Returns the source as the files have it, unless that is absolute.
    fn written(&self) -> Option<&'a str> {
        self.mounts.iter().find_map(|&(_, it)| it.get(RELATIVE)).map(Node::as_str)
    }

    /// Returns whether an absolute path was deployed as a path of the agent.
    fn is_on_host(&self) -> bool {
        let existing = &self.context.target.existing;
        let is_same =
            |it: &MountSource| matches!(it, MountSource::Host(path) if path == self.source);
        self.written().or(self.setting("volume")).or(self.setting("upload")).is_none()
            && (self.deployed().into_iter().any(is_same)
                || self.certain().is_none()
                    && existing.volumes.keys().any(|it| anchors(existing, it, self.source)))
    }

    fn is_local(&self) -> bool {
        let (project, path) = (self.context.project, Path::new(self.source));
        let is_uploaded =
            |it: &MountSource| matches!(it, MountSource::File(_) | MountSource::Directory(_));
        let is_checkout = |it: &Path| {
            it.parent().is_some() && FILE_NAMES.iter().any(|name| it.join(name).exists())
        };
        self.written().or(self.setting("upload")).is_some()
            || project.directory != "/" && path.starts_with(&project.directory)
            || !project.is_self_contained
                && self.deployed().into_iter().any(is_uploaded)
                && path.ancestors().any(is_checkout)
    }

    /// Returns whether a volume has the type of the local path. Any type suits a missing one.
    fn fits(&self, name: &str) -> bool {
        let kind = self.context.target.existing.kind(name).filter(|kind| kind.is_local_path());
        kind.is_some_and(|kind| {
            kind_of_path(self.context.project, self.source).is_none_or(|own| own == kind)
        })
    }

    fn is_file(&self, name: &str) -> bool {
        self.context.target.existing.kind(name) == Some(VolumeKind::File)
    }

    /// Returns the volume that the files name, or that was created for this very path.
    fn certain(&self) -> Option<String> {
        let created =
            self.context.target.existing.with_origin(self.source).filter(|it| self.fits(it));
        let deployed: Vec<_> = self.deployed().into_iter().filter_map(group_name).collect();
        let created = created.max_by_key(|it| (deployed.contains(it), self.is_file(it)));
        self.setting("volume").map(str::to_owned).or(created.cloned())
    }

    /// Lists what the name of the path's volume can start with, first for a new volume.
    fn stems(&self) -> Vec<String> {
        let parts = relative(self.context.project, self.source);
        let words: Vec<&str> = parts.iter().map(|it| if it == ".." { "up" } else { it }).collect();
        let stem = if words.is_empty() { "project".into() } else { words.join(".") };
        let home = self.written().and_then(|it| it.strip_prefix("~/"));
        let stems =
            home.map(|it| format!("home.{}", components(it).join("."))).into_iter().chain([stem]);
        let stems = stems
            .map(|it| if it.starts_with(ANCHOR_PREFIX) { format!("project.{it}") } else { it });
        stems.collect()
    }

    /// Returns the volume that another checkout has created for the same relative path.
    fn namesake(&self) -> Option<String> {
        let kinds = [VolumeKind::Directory, VolumeKind::File];
        let names =
            self.stems().into_iter().flat_map(|stem| kinds.map(|kind| name_of_kind(&stem, kind)));
        let existing = names.filter(|it| self.fits(it) && self.is_local());
        existing.min_by_key(|it| !self.is_file(it))
    }

    /// Returns whether the path would have a volume's name if the project were in another directory.
    fn resembles(&self, name: &str) -> bool {
        let Some(origin) = self.context.target.existing.volumes.get(name) else { return false };
        let kind = if self.is_file(name) { VolumeKind::File } else { VolumeKind::Directory };
        let whole = name_of_kind(&components(self.source).join("."), kind);
        let is_named = match name.trim_start_matches("up.") {
            "bind" | "project.bind" => {
                self.is_local()
                    && Path::new(&self.context.project.directory).starts_with(self.source)
            }
            rest => format!(".{whole}").ends_with(&format!(".{rest}")),
        };
        is_named && self.fits(name) && (origin.is_none() || self.is_local())
    }
}

/// Returns the name of a group volume.
pub(super) fn group_name(source: &MountSource) -> Option<&String> {
    if let MountSource::Group(volume) = source { Some(&volume.name) } else { None }
}

//! Isolator: volumes of type `SANDBOX_PATH`, which tasks of one executor share through its sandbox
//! (PARENT), or which are directories of a sandbox under a second name (SELF).

use std::io;
use std::path::{Path, PathBuf};

use protocol::v1;
use protocol::v1::volume::source::{self, SandboxPath, sandbox_path};

use super::file_system::{Place, place};
use super::inside::open_below;
use super::volumes::Volume;
use super::{Container, IsolateError, Isolator};
use crate::shim::file_system::open;
use crate::shim::spec::Spec;

/// Shows directories of sandboxes in sandboxes.
#[derive(Debug)]
pub(crate) struct SandboxPaths {
    work_dir: PathBuf,
}

/// The path in a sandbox that a volume names, in the new way or the old one.
pub(super) fn named_by(volume: &v1::Volume) -> Option<SandboxPath> {
    let source = volume.source.as_ref().filter(|it| it.r#type() == source::Type::SandboxPath);
    let new = source.and_then(|source| source.sandbox_path.clone());
    let own = |path: &String| SandboxPath {
        r#type: Some(sandbox_path::Type::Self_.into()),
        path: path.clone(),
    };
    new.or_else(|| volume.host_path.as_ref().filter(|path| !path.starts_with('/')).map(own))
}

impl SandboxPaths {
    pub(crate) fn new(work_dir: &Path) -> Self {
        Self { work_dir: work_dir.to_owned() }
    }

    fn show(
        &self,
        container: &Container,
        volume: &v1::Volume,
        spec: &mut Spec,
    ) -> Result<(), IsolateError> {
        let Some(wanted) = named_by(volume) else { return Ok(()) };
        let inside = &volume.container_path;
        let refuse = |why| IsolateError::Refused(format!("the volume '{inside}' {why}"));
        let (root, path) = match (wanted.r#type(), container.above()) {
            (sandbox_path::Type::Self_, _) => (container.sandbox.clone(), wanted.path.clone()),
            (sandbox_path::Type::Parent, Some((sandbox, resources))) => {
                self.in_volume(resources, &wanted.path).unwrap_or((sandbox.to_owned(), wanted.path))
            }
            (sandbox_path::Type::Parent, None) => {
                return Err(refuse("is of a parent that the container does not have"));
            }
            (sandbox_path::Type::Unknown, _) => return Err(refuse("has no type")),
        };
        if !path.is_empty() {
            place(&root, &path)?;
        }
        let is_agents = container.parent.as_ref().is_some_and(|parent| parent.sandbox == root);
        let (above, user) = (open(&root).map_err(io::Error::other), spec.user.as_ref());
        let made = above.and_then(|above| open_below(above, Path::new(&path), user, is_agents));
        if made.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotADirectory) {
            return Err(refuse("has a file, a link or another volume in its path"));
        }
        made.map_err(|source| IsolateError::Io {
            doing: format!("cannot make the volume '{inside}'"),
            source,
        })?;
        let place = Place::new(&container.sandbox, inside, volume.mode());
        Place { from: Some(&root), ..place }.link(&root.join(path), spec)
    }

    /// The persistent volume of a container that a path in its sandbox leads into, and the path in there.
    fn in_volume(&self, resources: &[v1::Resource], path: &str) -> Option<(PathBuf, String)> {
        resources.iter().find_map(|resource| {
            let inside = &resource.disk.as_ref()?.volume.as_ref()?.container_path;
            let rest = Path::new(path).strip_prefix(inside).ok()?;
            let directory = Volume::of(resource)?.directory(&self.work_dir);
            Some((directory, rest.to_str()?.to_owned()))
        })
    }
}

impl Isolator for SandboxPaths {
    fn name(&self) -> &'static str {
        "volume/sandbox_path"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let mut volumes = container.info.iter().flat_map(|info| &info.volumes);
        volumes.try_for_each(|volume| self.show(container, volume, spec))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::containerizer::Parent;

    /// Makes one volume, of its parent or of itself, in a container with a parent or without.
    fn link(
        work: &Path,
        (r#type, path): (sandbox_path::Type, &str),
        (mode, has_parent): (v1::volume::Mode, bool),
    ) -> Result<(), IsolateError> {
        let sandbox = work.join("containers/c");
        fs::create_dir_all(&sandbox).expect("a sandbox");
        let parent = has_parent.then(|| Parent {
            sandbox: work.to_owned(),
            task_id: "t".to_owned(),
            ..Parent::default()
        });
        let container = Container { id: "p.c".to_owned(), sandbox, parent, ..Container::default() };
        let sandbox_path = SandboxPath { r#type: Some(r#type.into()), path: path.to_owned() };
        let source = v1::volume::Source {
            r#type: Some(source::Type::SandboxPath.into()),
            sandbox_path: Some(sandbox_path),
            ..Default::default()
        };
        let volume = v1::Volume {
            mode: mode.into(),
            container_path: "seen/here".to_owned(),
            source: Some(source),
            ..Default::default()
        };
        SandboxPaths::new(work).show(&container, &volume, &mut Spec::default())
    }

    const PARENT: sandbox_path::Type = sandbox_path::Type::Parent;
    const RW: v1::volume::Mode = v1::volume::Mode::Rw;

    #[test]
    fn volumes_are_directories_of_sandboxes() {
        let work = tempfile::tempdir().expect("a temporary directory");
        for _ in 0..2 {
            link(work.path(), (PARENT, "shared/data"), (RW, true)).expect("linked");
        }
        let seen = work.path().join("containers/c/seen/here");
        fs::write(seen.join("file"), "x").expect("written");
        assert!(work.path().join("shared/data/file").exists());
        let work = tempfile::tempdir().expect("a temporary directory");
        link(work.path(), (sandbox_path::Type::Self_, "own"), (RW, false)).expect("linked");
        assert!(work.path().join("containers/c/own").is_dir());
    }

    #[test]
    fn what_cannot_be_held_to_is_refused() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let refused = |wanted, how| {
            let error = link(work.path(), wanted, how).expect_err("refused");
            assert!(matches!(error, IsolateError::Refused(_)), "{error}");
        };
        refused((PARENT, "shared"), (RW, false));
        refused((PARENT, "shared"), (v1::volume::Mode::Ro, true));
        refused((PARENT, "../shared"), (RW, true));
        refused((PARENT, "/etc"), (RW, true));
        refused((sandbox_path::Type::Unknown, "shared"), (RW, true));
    }

    #[test]
    fn a_path_that_is_relative_in_the_old_way_is_the_containers_own() {
        let old = v1::Volume { host_path: Some("data".to_owned()), ..Default::default() };
        let named = named_by(&old).expect("a path in the sandbox");
        assert_eq!((named.r#type(), named.path.as_str()), (sandbox_path::Type::Self_, "data"));
        let absolute = v1::Volume { host_path: Some("/data".to_owned()), ..Default::default() };
        assert_eq!(named_by(&absolute), None);
    }

    #[test]
    fn paths_may_lead_into_the_executors_persistent_volumes() {
        let volume = serde_json::json!({
            "name": "disk", "type": "SCALAR", "scalar": { "value": 1 },
            "reservations": [{ "type": "DYNAMIC", "role": "r" }],
            "disk": {
                "persistence": { "id": "v" },
                "volume": { "container_path": "kept", "mode": "RW" },
            },
        });
        let volume = protocol::json::from_slice(volume.to_string().as_bytes()).expect("a volume");
        let resources = [volume];
        let paths = SandboxPaths::new(Path::new("/w"));
        let check = |path: &str, expected: Option<(&str, &str)>| {
            let expected = expected.map(|(root, rest)| (PathBuf::from(root), rest.to_owned()));
            assert_eq!(paths.in_volume(&resources, path), expected);
        };
        check("kept", Some(("/w/volumes/roles/r/v", "")));
        check("kept/a/b", Some(("/w/volumes/roles/r/v", "a/b")));
        check("keptness", None);
    }

    /// What lies there the agent gives to whom it thinks it made it for.
    #[test]
    fn nothing_is_made_where_the_agent_has_its_own() {
        let work = tempfile::tempdir().expect("a temporary directory");
        for path in ["containers", "containers/next", "tasks/next", "stdout"] {
            let error = link(work.path(), (PARENT, path), (RW, true)).expect_err("the agent's");
            assert!(matches!(error, IsolateError::Io { .. }), "{path}: {error}");
        }
    }

    #[test]
    fn links_of_other_tasks_are_not_followed() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let outside = tempfile::tempdir().expect("a temporary directory");
        symlink(outside.path(), work.path().join("shared")).expect("a link");
        link(work.path(), (PARENT, "shared/data"), (RW, true)).expect_err("not followed");
        assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 0);
    }
}

//! `mesolith service volumes`, `wipe`, `move-volumes` and `accept-volumes`, and the `--volume` flag.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::str::FromStr;

use clap::Args;
use routes::types::{MoveVolumes, Undefined, Volume, VolumeState, Volumes, WipeVolumes};
use scheduler_core::template::{self, Disk, Mount, MountSource};
use task_usage::names::short_name;

use crate::client::Leader;
use crate::resolve::task::is_named;
use crate::resolve::workload::ServiceId;
use crate::say::say;
use crate::table::{self, Row, or_dash};

/// List the persistent volumes of services, including retained and lost ones
#[derive(Debug, Args)]
pub(super) struct List {
    /// Only the volumes of this service
    #[arg(value_name = "SERVICE")]
    id: Option<ServiceId>,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Row for Volume {
    const HEADINGS: &'static [&'static str] =
        &["SERVICE", "INDEX", "NAME", "STATE", "SIZE", "HOST", "OWNER", "INSTANCE"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.service.clone(),
            or_dash(&self.index.map_or_default(|it| it.to_string())),
            self.name.clone(),
            self.state.to_string(),
            or_dash(&self.size.map_or_default(|it| format!("{it} MB"))),
            or_dash(&self.host),
            or_dash(self.owner.as_deref().unwrap_or_default()),
            short_name(&self.instance),
        ]
    }
}

impl Row for Undefined {
    const HEADINGS: &'static [&'static str] = &["WITHOUT DEFINITION", "KIND", "TASKS", "VOLUMES"];

    fn cells(&self) -> Vec<String> {
        let (tasks, volumes) = (self.tasks.len().to_string(), self.volumes.to_string());
        vec![or_dash(&self.id), self.kind.to_string(), tasks, volumes]
    }
}

impl List {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let Volumes { mut volumes, .. } = leader.call(routes::VOLUMES).await?;
        volumes.retain(|it| self.id.as_ref().is_none_or(|id| id.0 == it.service));
        table::print(&volumes, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The volumes before a request that may destroy some.
pub(super) struct Before(Vec<Volume>);

impl Before {
    pub(super) async fn read(leader: &Leader) -> anyhow::Result<Self> {
        let mut volumes = leader.call(routes::VOLUMES).await?.volumes;
        volumes.retain(|it| it.state != VolumeState::Destroying);
        Ok(Self(volumes))
    }

    /// Names the kept copy of each volume below `path` that the request has destroyed.
    pub(super) async fn announce(self, leader: &Leader, path: &str) -> anyhow::Result<()> {
        let (Self(after), group) =
            (Self::read(leader).await?, format!("{}/", path.trim_end_matches('/')));
        let is_left = |old: &Volume| {
            after.iter().any(|it| it.instance == old.instance && it.name == old.name)
        };
        let own = self.0.iter().filter(|it| it.service == path || it.service.starts_with(&group));
        for Volume { service, name, index, copy, .. } in own.filter(|it| !is_left(it)) {
            let name = format!("{service}/{name}{}", index.map_or_default(|it| format!("#{it}")));
            say(&match copy {
                Some(copy) => format!(
                    "the data of {name} is kept for seven days as the copy {copy:.8}; see `mesolith backup copies`"
                ),
                None => format!("{name} leaves no kept copy"),
            });
        }
        Ok(())
    }
}

/// Destroy the volumes of one instance, which starts again empty, or a service's retained volumes
///
/// Their data is kept for seven days, and `backup copies` lists it.
#[derive(Debug, Args)]
pub(super) struct Wipe {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Index, name or id of the instance, from `service volumes` or `service show`
    #[arg(value_name = "INSTANCE", required_unless_present = "retained")]
    instance: Option<String>,

    /// Destroy all volumes of the service that belong to no instance
    #[arg(long, conflicts_with = "instance")]
    retained: bool,
}

impl Wipe {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut instance = self.instance.filter(|_| !self.retained);
        if let Some(name) = &mut instance {
            let all = leader.call(routes::VOLUMES).await?.volumes.into_iter();
            let named = all.filter(|it| it.service == self.id.0 && is_named(&it.instance, name));
            let mut ids: BTreeSet<String> = named.map(|it| it.instance).collect();
            anyhow::ensure!(
                ids.len() < 2,
                "several instances are named {name}; use an index, or an id from --json"
            );
            if let Some(id) = ids.pop_first() {
                *name = id;
            }
        }
        let (body, before) = (WipeVolumes { instance }, Before::read(leader).await?);
        leader.call(routes::WIPE_VOLUMES.at(&self.id.0).with(&body)).await?;
        say("the volumes are destroyed once they are unused and their agent is connected");
        before.announce(leader, &self.id.0).await?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Give the retained volumes of a removed service to a service with another id or owner
#[derive(Debug, Args)]
pub(super) struct Move {
    /// Id of the removed service
    #[arg(value_name = "FROM")]
    from: ServiceId,

    /// Id of the service that takes them up when it is defined; it can equal FROM
    #[arg(value_name = "TO")]
    to: ServiceId,

    /// Principal that will define the service [default: the current owner]
    #[arg(long, value_name = "PRINCIPAL")]
    owner: Option<String>,
}

impl Move {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let body = MoveVolumes { to: self.to.0, owner: self.owner };
        leader.call(routes::MOVE_VOLUMES.at(&self.from.0).with(&body)).await?;
        say(&format!("the volumes are retained for {}", body.to));
        Ok(ExitCode::SUCCESS)
    }
}

/// Continue with outdated volumes, such as those on a reverted disk, without the later writes
#[derive(Debug, Args)]
pub(super) struct Accept {
    /// Id of a service that mounts the volumes, or of their group
    #[arg(value_name = "SERVICE")]
    id: ServiceId,
}

impl Accept {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        leader.call(routes::ACCEPT_VOLUMES.at(&self.id.0)).await?;
        say("the volumes keep their present data, and their services start on it");
        Ok(ExitCode::SUCCESS)
    }
}

/// The value of `--volume`: `NAME=MB`, `/PATH=MB` or `NAME:/PATH=MB`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VolumeFlag {
    name: String,
    path: Option<String>,
    size: u64,
}

impl FromStr for VolumeFlag {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (place, size) = text.rsplit_once('=').ok_or("expected NAME=MB or /PATH=MB")?;
        let size = scheduler_admission::text::volume_size(size)?;
        let (name, path) = match place.split_once(':') {
            _ if place.starts_with('/') => (template::Volume::name_for(place), Some(place)),
            Some((name, path)) if path.starts_with('/') => (name.to_owned(), Some(path)),
            Some(_) => return Err("the path after the name must be absolute"),
            None => (place.to_owned(), None),
        };
        Ok(Self { name, path: path.map(str::to_owned), size })
    }
}

impl VolumeFlag {
    pub(super) fn volume(&self) -> template::Volume {
        let (name, size) = (self.name.clone(), self.size);
        template::Volume { name, size, max_size: None, disk: Disk::Root, constraints: Vec::new() }
    }

    /// Returns the mount. An image does not start in the sandbox, so there a volume without a path is at `/NAME`.
    pub(super) fn mount(&self, has_image: bool) -> Option<Mount> {
        let path = self.path.clone().or_else(|| has_image.then(|| format!("/{}", self.name)))?;
        if self.path.is_none() {
            say(&format!("volume '{}' is mounted at {path} in the image", self.name));
        }
        Some(Mount {
            path,
            source: MountSource::Host(self.name.clone()),
            read_only: false,
            mode: None,
            owner: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_has_a_name_a_path_or_both() {
        let parse = |text: &str, has_image| {
            let flag: VolumeFlag = text.parse().ok()?;
            Some((flag.volume().name, flag.mount(has_image).map(|it| it.path)))
        };
        let both = |name: &str, path: &str| Some((name.to_owned(), Some(path.to_owned())));
        assert_eq!(parse("data=1", false), Some(("data".into(), None)));
        assert_eq!(parse("data=1", true), both("data", "/data"));
        assert_eq!(parse("/var/lib/db=1", true), both("var-lib-db", "/var/lib/db"));
        assert_eq!(parse("data:/srv=1", false), both("data", "/srv"));
        for invalid in ["data", "data=-1", "data:srv=1"] {
            assert_eq!(parse(invalid, true), None, "{invalid}");
        }
    }
}

//! `mesolith volume`: manages persistent volumes.

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use protocol::v1::master::Call;
use protocol::v1::master::call::{CreateVolumes, DestroyVolumes, GrowVolume, ShrinkVolume, Type};
use protocol::v1::resource::disk_info::Persistence;
use protocol::v1::resource::{DiskInfo, ReservationInfo, SharedInfo};
use protocol::v1::value::Scalar;
use protocol::v1::{self, Resource};

use super::holdings::{disk_root, volume_id};
use super::outcome::Waiting;
use super::volume_list::{VolumeRow, add_users, rows};
use super::{Masters, block_on, holdings, resolve_agents};
use crate::client::{self, Leader};
use crate::say::say;
use crate::table;

const EXAMPLES: &str = "\
A persistent volume is created from reserved disk space. Its data outlives the tasks that use it.

Examples:
  mesolith reserve AGENT 'disk:2048' --role eng
  mesolith volume create AGENT db-1 --role eng --size 1024 --path data
  mesolith volume grow AGENT db-1 --by 512
  mesolith volume list
  mesolith volume destroy AGENT db-1   # deletes the data";

/// List, create, resize and destroy persistent volumes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Volume {
    #[command(flatten)]
    masters: Masters,

    /// Print one JSON array of volumes instead of a table
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List volumes
    #[command(visible_alias = "ls")]
    List {
        /// Only this agent
        #[arg(value_name = "AGENT")]
        agent_id: Option<String>,
    },
    /// Create a volume from a role's reserved disk space
    Create {
        #[command(flatten)]
        target: Target,
        /// Size in MB
        #[arg(long, value_name = "MB", value_parser = megabytes)]
        size: f64,
        /// Mount path in the task's sandbox [default: the volume id]
        #[arg(long)]
        path: Option<String>,
        /// Allow several tasks to use the volume concurrently
        #[arg(long)]
        shared: bool,
        /// Root of the PATH or MOUNT disk to use [default: the agent's root disk]
        #[arg(long, value_name = "ROOT")]
        disk: Option<String>,
    },
    /// Destroy an unused volume and delete its data
    Destroy {
        #[command(flatten)]
        target: Target,
    },
    /// Grow a volume with disk space reserved for its role
    Grow {
        #[command(flatten)]
        target: Target,
        /// Space to add, in MB
        #[arg(long, value_name = "MB", value_parser = megabytes)]
        by: f64,
    },
    /// Shrink a volume; the freed space stays reserved
    Shrink {
        #[command(flatten)]
        target: Target,
        /// Space to remove, in MB
        #[arg(long, value_name = "MB", value_parser = megabytes)]
        by: f64,
    },
}

/// One volume of one agent.
#[derive(Debug, Args)]
struct Target {
    /// Agent id from `mesolith agent list`, or its suffix, such as S0
    #[arg(value_name = "AGENT")]
    agent_id: String,

    /// Persistence id, unique per role and agent
    #[arg(value_name = "VOLUME")]
    volume_id: String,

    /// Role of the volume; required to create one, or if several roles use this id
    #[arg(long)]
    role: Option<String>,

    #[command(flatten)]
    waiting: Waiting,
}

fn megabytes(text: &str) -> Result<f64, String> {
    let value = protocol::size_text::parse_megabytes(text)?;
    if value > 0.0 && value.is_finite() {
        Ok(value)
    } else {
        Err("must be greater than 0".to_owned())
    }
}

impl Volume {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let leader = resolve_agents(self.masters.leader(), self.verb.agent_id())?;
        let mut rows = block_on(self.verb.apply(&leader)).context("volume command failed")?;
        // A change has already been applied, so a failure to add details must not look like its failure.
        if let Err(error) = block_on(add_users(&leader, &mut rows)) {
            say(&format!("warning: cannot list the volumes' hosts and tasks: {error:#}"));
        }
        table::print(&rows, self.json).context("cannot print volumes")?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Verb {
    /// Returns the agent argument, if any.
    fn agent_id(&mut self) -> Option<&mut String> {
        match self {
            Self::List { agent_id } => agent_id.as_mut(),
            Self::Create { target, .. }
            | Self::Destroy { target }
            | Self::Grow { target, .. }
            | Self::Shrink { target, .. } => Some(&mut target.agent_id),
        }
    }

    /// Runs the subcommand and returns the resulting volumes.
    async fn apply(&self, leader: &Leader) -> anyhow::Result<Vec<VolumeRow>> {
        let (target, call) = match self {
            Self::List { agent_id: None } => {
                let agents = holdings::of_agents(leader).await?;
                return Ok(agents.iter().flat_map(|(id, held)| rows(id, held)).collect());
            }
            Self::List { agent_id: Some(id) } => {
                return Ok(rows(id, &holdings::of_agent(leader, id).await?));
            }
            Self::Create { target, .. }
            | Self::Destroy { target }
            | Self::Grow { target, .. }
            | Self::Shrink { target, .. } => {
                let held = holdings::of_agent(leader, &target.agent_id).await?;
                (target, self.call(target, &held)?)
            }
        };
        target.waiting.apply(leader, &call).await?;
        Ok(rows(&target.agent_id, &holdings::of_agent(leader, &target.agent_id).await?))
    }

    /// Builds the operator call for an agent whose total resources are `held`.
    fn call(&self, target: &Target, held: &[Resource]) -> anyhow::Result<Call> {
        let agent_id: v1::AgentId = target.agent_id.as_str().into();
        let mut call = Call::default();
        let r#type = match self {
            Self::List { .. } => bail!("listing volumes does not send an operation"),
            Self::Create { size, path, shared, disk, .. } => {
                let path = path.as_ref().unwrap_or(&target.volume_id);
                let space = space(held, target.known_role()?, *size, disk.as_deref())?;
                let volumes = vec![volume(space, &target.volume_id, path, *shared)];
                call.create_volumes = Some(CreateVolumes { agent_id, volumes });
                Type::CreateVolumes
            }
            Self::Destroy { .. } => {
                let volumes = vec![target.find(held)?];
                call.destroy_volumes = Some(DestroyVolumes { agent_id, volumes });
                Type::DestroyVolumes
            }
            Self::Grow { by, .. } => {
                let volume = target.find(held)?;
                let role = holdings::reservation(&volume).map(|it| it.role().to_owned());
                let addition = space(held, &role.unwrap_or_default(), *by, disk_root(&volume))?;
                let agent_id = Some(agent_id);
                call.grow_volume = Some(GrowVolume { agent_id, volume, addition });
                Type::GrowVolume
            }
            Self::Shrink { by, .. } => {
                let (volume, subtract) = (target.find(held)?, Scalar { value: *by });
                let agent_id = Some(agent_id);
                call.shrink_volume = Some(ShrinkVolume { agent_id, volume, subtract });
                Type::ShrinkVolume
            }
        };
        Ok(Call { r#type: Some(r#type.into()), ..call })
    }
}

impl Target {
    fn known_role(&self) -> anyhow::Result<&str> {
        self.role.as_deref().context("creating a volume requires --role")
    }

    /// Finds the volume among the agent's resources.
    fn find(&self, held: &[Resource]) -> anyhow::Result<Resource> {
        let is_match = |resource: &&Resource| {
            let role = holdings::reservation(resource).map(ReservationInfo::role);
            volume_id(resource) == Some(&self.volume_id)
                && self.role.as_ref().is_none_or(|wanted| role == Some(wanted))
        };
        let mut found = held.iter().filter(is_match);
        let (agent, name) = (&self.agent_id, &self.volume_id);
        match (found.next(), found.next()) {
            (None, _) => bail!("agent {agent} has no volume {name}"),
            (Some(_), Some(_)) => {
                bail!("several roles have a volume {name} on this agent: pass --role")
            }
            (Some(volume), None) => Ok(Resource { allocation_info: None, ..volume.clone() }),
        }
    }
}

/// Selects unused disk space of this size from one reservation of a role on one disk.
fn space(held: &[Resource], role: &str, size: f64, disk: Option<&str>) -> anyhow::Result<Resource> {
    let is_match = |resource: &&Resource| {
        resource.name == "disk"
            && volume_id(resource).is_none()
            && disk_root(resource) == disk
            && holdings::reservation(resource).is_some_and(|it| it.role() == role)
            && holdings::amount(resource) >= size
    };
    let found = held.iter().find(is_match);
    let found = found.with_context(|| {
        let on = disk.map_or_else(String::new, |root| format!(" on {root}"));
        format!("role {role} has no single reservation with {size} MB of unused disk{on}")
    })?;
    Ok(holdings::with_amount(found, size))
}

fn volume(space: Resource, id: &str, path: &str, shared: bool) -> Resource {
    let persistence = Some(Persistence { id: id.to_owned(), principal: client::principal() });
    let mount = v1::Volume {
        mode: v1::volume::Mode::Rw as i32,
        container_path: path.to_owned(),
        ..v1::Volume::default()
    };
    let disk = space.disk.clone().unwrap_or_default();
    let disk = DiskInfo { persistence, volume: Some(mount), ..disk };
    let shared = shared.then(SharedInfo::default);
    Resource { disk: Some(disk), shared, ..space }
}

#[cfg(test)]
mod tests {
    use super::super::holdings::tests::reserved;
    use super::*;
    use crate::table::Row;

    fn target(role: Option<&str>) -> Target {
        let role = role.map(str::to_owned);
        let waiting = Waiting::default();
        Target { agent_id: "S0".into(), volume_id: "v".into(), role, waiting }
    }

    fn held() -> Vec<Resource> {
        let made = |role: &str| {
            let space = reserved("disk:64", role, "p").remove(0);
            volume(space, "v", "data", false)
        };
        let mut held = reserved("disk:100", "a", "p");
        held.extend([made("a"), made("b")]);
        held
    }

    #[test]
    fn volumes_are_found_by_id_and_role() {
        let held = held();
        assert_eq!(target(Some("b")).find(&held).expect("one"), held[2]);
        let error = target(None).find(&held).expect_err("two").to_string();
        assert!(error.contains("--role"), "{error}");
        let error = target(Some("c")).find(&held).expect_err("none").to_string();
        assert!(error.contains("no volume"), "{error}");
    }

    #[test]
    fn volume_is_created_from_unused_reserved_space() {
        let found = space(&held(), "a", 40.0, None).expect("space");
        assert_eq!(found, reserved("disk:40", "a", "p")[0]);
        for (role, size, disk) in [("a", 101.0, None), ("b", 1.0, None), ("a", 1.0, Some("/d"))] {
            space(&held(), role, size, disk).expect_err("none");
        }
        let shown: Vec<_> = rows("S0", &held()).iter().map(|row| row.cells().join(" ")).collect();
        assert_eq!(shown, ["S0 a v 64 data - no - -", "S0 b v 64 data - no - -"]);
    }

    #[test]
    fn volumes_grow_by_space_of_their_role() {
        let call =
            |by| Verb::Grow { target: target(Some("a")), by }.call(&target(Some("a")), &held());
        let grow = call(36.0).expect("a call").grow_volume.expect("its part");
        assert_eq!(
            (grow.volume, grow.addition),
            (held()[1].clone(), reserved("disk:36", "a", "p")[0].clone())
        );
        call(101.0).expect_err("too much");
    }

    #[test]
    fn sizes_must_be_positive() {
        assert_eq!(megabytes("0.5"), Ok(0.5));
        for text in ["0", "-1", "inf", "x"] {
            megabytes(text).expect_err(text);
        }
    }
}

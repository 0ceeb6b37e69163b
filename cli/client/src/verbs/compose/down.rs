//! `mesolith compose down`: removes a project.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use routes::types::{
    ControlAction, ControlGroup, DefineGroup, ServiceState, Volume, VolumeState, Volumes,
    WipeVolumes,
};
use scheduler_core::template::Template;

use super::control::{GracePeriod, control};
use super::inspect::details;
use super::leftovers::{namesake, owner};
use super::project::{Deployed, ProjectFlags};
use super::seeds::volumes_of;
use super::stack::delete_job;
use super::up::Timeout;
use super::waits::await_removal;
use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::verbs::service::{DeployFlags, Submission};

/// Stop and remove the services and jobs of the project, and keep their volumes
#[derive(Debug, Args)]
pub(super) struct Down {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Also destroy their named and anonymous volumes; external ones and those of local paths are kept
    #[arg(long, short)]
    volumes: bool,

    /// Also remove the project's services and jobs that the files lack
    #[arg(long)]
    remove_orphans: bool,

    /// Also delete the digests that `pull` has recorded; agents prune the images themselves
    #[arg(long, value_name = "IMAGES", value_parser = ["all"], conflicts_with = "services")]
    rmi: Option<String>,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    grace: GracePeriod,
}

impl Down {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let deployed = flags.deployed(leader).await?.select(&self.services)?;
        let (names, mounted) = (&deployed.names, self.mounted(leader, &deployed).await?);
        let is_meant = |id: &str| match &self.services[..] {
            [] => self.remove_orphans || !deployed.is_orphan(id),
            selected => selected.iter().any(|it| names.service(it) == id || names.job(it) == id),
        };
        let leaving: Vec<_> = deployed.leaving().filter(|it| is_meant(it)).collect();
        let services = deployed.services.iter().filter(|it| it.state != ServiceState::Removing);
        let (remove, mut kept): (Vec<_>, Vec<_>) =
            services.map(|it| it.id.clone()).partition(|it| is_meant(it));
        for job in &deployed.jobs {
            if is_meant(&job.name) {
                delete_job(leader, &job.name).await?;
            } else {
                kept.push(job.name.clone());
            }
        }
        for it in kept {
            say(&format!("warning: the files lack {it}; --remove-orphans removes it"));
        }
        if self.rmi.is_some() {
            super::records::Records::read(leader, names).await?.clear_images().await?;
        }
        super::homes::record(leader, names, &remove).await?;
        let destroys = self.volumes && !has_anchors(leader, &remove).await?;
        let mut code = ExitCode::SUCCESS;
        if let timeout @ Some(_) = self.grace.seconds {
            let stop = ControlGroup {
                services: remove.clone(),
                action: ControlAction::Stop,
                signal: None,
                timeout,
            };
            // The removal waits for whatever has not stopped.
            control(leader, &names.group(), &stop, self.timeout).await?;
        }
        if !remove.is_empty() {
            let route = routes::DEFINE_GROUP.at(&names.group()).query("destroyVolumes", &destroys);
            let submission =
                Submission::new(route.with(&DefineGroup { services: Vec::new(), remove }));
            let flags = DeployFlags { dry_run: false, force: true, wait: self.timeout.flags() };
            code = flags.deploy(leader, &[submission]).await?;
        } else if deployed.jobs.is_empty() && leaving.is_empty() {
            say(&format!("{} has no services to remove", names.group()));
        }
        if code == ExitCode::SUCCESS {
            await_removal(leader, &leaving, self.timeout.duration()).await?;
            self.settle_volumes(leader, flags, &names.group(), mounted).await?;
        }
        Ok(code)
    }

    /// Returns the ids of the selected services and the volumes that they mount, or `None` if all services are meant.
    async fn mounted(
        &self,
        leader: &Leader,
        deployed: &Deployed,
    ) -> anyhow::Result<Option<BTreeSet<String>>> {
        if self.services.is_empty() {
            return Ok(None);
        }
        let (services, jobs) = details(leader, deployed).await?;
        let templates =
            services.iter().map(|it| &it.template).chain(jobs.iter().map(|it| &it.template));
        let named = templates.flat_map(Template::group_volumes).map(|it| it.name.clone());
        Ok(Some(named.chain(deployed.services.iter().map(|it| it.id.clone())).collect()))
    }

    /// Destroys or names the volumes that nothing mounts any more. As in Docker, `-v` spares local paths, external volumes and
    /// the volumes that the files lack.
    async fn settle_volumes(
        &self,
        leader: &Leader,
        flags: &ProjectFlags,
        group: &str,
        mounted: Option<BTreeSet<String>>,
    ) -> anyhow::Result<()> {
        let all: Volumes = leader.call(routes::VOLUMES).await?;
        let (existing, project) = (volumes_of(&all, group), flags.load_if_any()?);
        let is_meant = |it: &Volume| {
            it.shared
                && it.service == group
                && it.state != VolumeState::Destroying
                && mounted.as_ref().is_none_or(|all| {
                    all.contains(&it.name) || owner(it).is_some_and(|id| all.contains(&id))
                })
        };
        for volume @ Volume { name, instance, retained, host, .. } in
            all.volumes.iter().filter(|it| is_meant(it))
        {
            if !retained {
                say(&format!(
                    "the volume '{name}' is kept, because another service or job mounts it"
                ));
            } else if namesake(&all.volumes, volume).is_some() {
                say(&format!(
                    "the volume '{name}' on {} is kept, because another has that name; \
                     `mesolith service wipe {group} {instance}` destroys it",
                    plain(host)
                ));
            } else if !existing.is_owned(project.as_ref(), name) {
                say(&format!(
                    "the volume '{name}' is kept; `mesolith service wipe {group} {name}` destroys it"
                ));
            } else if self.volumes {
                let body = WipeVolumes { instance: Some(instance.clone()) };
                leader.call(routes::WIPE_VOLUMES.at(group).with(&body)).await?;
                say(&format!("the volume '{name}' is destroyed"));
            } else {
                say(&format!("the volume '{name}' is kept; `down -v` destroys it"));
            }
        }
        Ok(())
    }
}

/// Returns whether any of these services has the volumes that return its instances to their host paths.
async fn has_anchors(leader: &Leader, services: &[String]) -> anyhow::Result<bool> {
    let all: Volumes = leader.call(routes::VOLUMES).await?;
    Ok(all
        .volumes
        .iter()
        .any(|it| it.name == compose::ANCHOR_PREFIX && services.contains(&it.service)))
}

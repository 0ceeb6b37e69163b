//! `mesolith compose down` and `rm`: remove a project, or some of its services.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use compose::Names;
use images::pack::cluster_name;
use routes::types::{
    ControlAction, ControlGroup, DefineGroup, ServiceState, Volume, VolumeState, Volumes,
    WipeVolumes,
};
use scheduler_core::template::{Template, VolumeKind};

use super::control::{GracePeriod, control};
use super::inspect::details;
use super::leftovers::{namesake, owner};
use super::project::{Deployed, ProjectFlags};
use super::purge::{check_name, own_folder, purge, remove_images};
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
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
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

    /// Also remove the project's builds: `local` those without an `image` name, and `all` every one, and the digests that `pull` has
    /// recorded
    #[arg(long, value_name = "IMAGES", value_parser = ["local", "all"], conflicts_with = "services")]
    rmi: Option<String>,

    /// Delete all of the project that -p names: orphans, every volume, secrets, images, host names and records
    #[arg(long, conflicts_with_all = ["services", "rmi"])]
    purge: bool,

    /// Whether `volumes` means only the anonymous ones.
    #[arg(skip)]
    keeps_named: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    grace: GracePeriod,
}

/// Remove stopped services, and keep their volumes
#[derive(Debug, Args)]
pub(super) struct Rm {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Also stop and remove those that run
    #[arg(long, short)]
    stop: bool,

    /// Also destroy their anonymous volumes; requires --force
    #[arg(long, short, requires = "force")]
    volumes: bool,

    /// Confirm the removal; without --volumes, it needs no confirmation
    #[arg(long, short)]
    force: bool,

    #[command(flatten)]
    timeout: Timeout,
}

impl Rm {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let deployed = flags.deployed(leader).await?.select(&self.services)?;
        let (all, _) = details(leader, &deployed).await?;
        let stopped = all
            .iter()
            .filter(|service| self.stop || service.spec.lifecycle.stopped)
            .map(|service| &service.summary.id);
        let meant = stopped.filter(|id| !(self.services.is_empty() && deployed.is_orphan(id)));
        let services: Vec<String> =
            meant.filter_map(|id| deployed.names.of_service(id)).map(Into::into).collect();
        if services.is_empty() {
            say("no service is stopped");
            return Ok(ExitCode::SUCCESS);
        }
        let (volumes, timeout, grace) =
            (self.volumes && self.force, self.timeout, GracePeriod { seconds: None });
        let down = Down {
            services,
            volumes,
            remove_orphans: false,
            rmi: None,
            purge: false,
            keeps_named: true,
            timeout,
            grace,
        };
        Box::pin(down.run(leader, flags)).await
    }
}

impl Down {
    /// Checks the name of a project whose data is to be destroyed. Returns the folder that `--purge` deletes.
    async fn check_target(
        &self,
        leader: &Leader,
        flags: &ProjectFlags,
        names: &Names,
    ) -> anyhow::Result<Option<String>> {
        if self.purge {
            return purged_folder(leader, flags, names).await.map(Some);
        }
        if self.volumes && flags.given_name().is_some() {
            check_name(flags.given_name(), names)?;
        }
        Ok(None)
    }

    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        leader.check_supported().await?;
        let deployed = flags.deployed(leader).await?.select(&self.services)?;
        let (names, mounted) = (&deployed.names, self.mounted(leader, &deployed).await?);
        let purged = self.check_target(leader, flags, names).await?;
        let is_meant = |id: &str| match &self.services[..] {
            [] => self.remove_orphans || self.purge || !deployed.is_orphan(id),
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
        if self.rmi.as_deref() == Some("all") {
            super::records::Records::read(leader, names).await?.clear_images().await?;
        }
        super::homes::record(leader, names, &remove).await?;
        let destroys = self.volumes && !self.keeps_named && !has_anchors(leader, &remove).await?;
        let mut code = ExitCode::SUCCESS;
        if let timeout @ Some(_) = self.grace.seconds {
            let stop = ControlGroup {
                services: remove.clone(),
                action: ControlAction::Stop,
                signal: None,
                timeout,
            };
            // The removal waits for whatever has not stopped.
            let _ = control(leader, &names.group(), &stop, self.timeout).await?;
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
            match purged {
                Some(folder) => {
                    Box::pin(purge(leader, &deployed, &folder, self.timeout.duration())).await?;
                }
                None => self.settle_volumes(leader, flags, &names.group(), mounted).await?,
            }
            self.remove_builds(leader, flags, names).await?;
        }
        Ok(code)
    }

    /// Removes the builds that `--rmi` means. Without the files, those are the ones that are named after the project.
    async fn remove_builds(
        &self,
        leader: &Leader,
        flags: &ProjectFlags,
        names: &Names,
    ) -> anyhow::Result<()> {
        let Some(scope) = &self.rmi else { return Ok(()) };
        let (group, project) = (names.group(), flags.load_if_any()?);
        let on_cluster = |local: &str| cluster_name(local, Some(group.trim_start_matches('/')));
        let builds = project
            .iter()
            .flat_map(|project| project.builds().0)
            .filter(|build| scope == "all" || !build.is_named);
        let meant: BTreeSet<String> = builds.map(|build| on_cluster(&build.image)).collect();
        let prefix = match flags.given_name().filter(|_| project.is_none()) {
            // Only builds get into the folder of a project in a namespace.
            Some(_) if scope == "all" && group.matches('/').count() > 1 => {
                own_folder(leader, names).await?
            }
            Some(name) => own_folder(leader, names).await?.map(|folder| format!("{folder}{name}-")),
            None => None,
        };
        remove_images(leader, |name| {
            meant.contains(name) || prefix.as_ref().is_some_and(|start| name.starts_with(start))
        })
        .await
        .map(drop)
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
            } else if self.volumes
                && (!self.keeps_named || existing.kind(name) == Some(VolumeKind::Anonymous))
            {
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

/// Checks that a project can be purged, and returns the folder of its secrets and images.
async fn purged_folder(
    leader: &Leader,
    flags: &ProjectFlags,
    names: &Names,
) -> anyhow::Result<String> {
    check_name(flags.given_name(), names)?;
    let shared = || {
        format!(
            "{} is a whole namespace, whose secrets and images other projects share; use `down -v`",
            names.group()
        )
    };
    own_folder(leader, names).await?.with_context(shared)
}

/// Returns whether any of these services has the volumes that return its instances to their host paths.
async fn has_anchors(leader: &Leader, services: &[String]) -> anyhow::Result<bool> {
    let all: Volumes = leader.call(routes::VOLUMES).await?;
    Ok(all
        .volumes
        .iter()
        .any(|it| it.name == compose::ANCHOR_PREFIX && services.contains(&it.service)))
}

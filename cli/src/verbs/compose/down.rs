//! `mesolith compose down`: removes a project.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use http::Method;
use scheduler_api::types::{DefineGroup, ServiceState, VolumeState, Volumes, WipeVolumes};

use super::project::ProjectFlags;
use super::stack::delete_job;
use super::up::Timeout;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::service::{DeployFlags, Submission};

/// Stop and remove the services and jobs of the project, and keep their volumes
#[derive(Debug, Args)]
pub(super) struct Down {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    /// Also destroy their persistent volumes
    #[arg(long, short)]
    volumes: bool,

    /// Also remove the project's services and jobs that the files lack
    #[arg(long)]
    remove_orphans: bool,

    #[command(flatten)]
    timeout: Timeout,
}

impl Down {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let deployed = flags.deployed(leader).await?.select(&self.services)?;
        let names = &deployed.names;
        let is_meant = |id: &str| match &self.services[..] {
            [] => self.remove_orphans || !deployed.is_orphan(id),
            selected => selected.iter().any(|it| names.service(it) == id || names.job(it) == id),
        };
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
        let mut code = ExitCode::SUCCESS;
        if !remove.is_empty() {
            let route = format!("groups{}?destroyVolumes={}", names.group(), self.volumes);
            let submission =
                Submission::new(Method::PUT, route, &DefineGroup { services: Vec::new(), remove });
            let flags = DeployFlags { dry_run: false, force: true, wait: self.timeout.flags() };
            code = flags.deploy(leader, &[submission]).await?;
        } else if deployed.jobs.is_empty() {
            say(&format!("{} has no services to remove", names.group()));
        }
        let Volumes { volumes } = leader.workloads("volumes").await?;
        let retained =
            volumes.into_iter().filter(|it| it.retained && it.state != VolumeState::Destroying);
        let owners: BTreeSet<String> = retained
            .map(|it| it.service)
            .filter(|it| names.of_service(it).is_some() && is_meant(it))
            .collect();
        for id in owners {
            if self.volumes {
                let (path, body) = (format!("services{id}/wipe"), WipeVolumes { instance: None });
                leader.change_workloads::<()>(Method::POST, &path, &body).await?;
            } else {
                say(&format!("the volumes of {id} are retained; `down -v` destroys them"));
            }
        }
        Ok(code)
    }
}

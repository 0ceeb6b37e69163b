//! The records of a project as release 0.4.0 keeps them, which is as jobs that never run. This CLI writes that form only
//! below feature level 7.

use routes::types::{HostPaths, ProjectRecords};
use scheduler_core::template::{Container, Variable};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::client::{Leader, ServiceError};
use crate::verbs::job;

// The parts of the jobs' names after the project. The name of no project or service on the cluster has an underscore.
pub(super) const IMAGES: &str = "pulled_images";
pub(super) const HOMES: &str = "host_paths";

/// The jobs of one project.
pub(super) struct RecordJobs<'a> {
    leader: &'a Leader,
    project: String,
    /// The name of each pull's job, and of its image without the digest. An interrupted pull leaves one too.
    pulls: Vec<(String, String)>,
}

impl<'a> RecordJobs<'a> {
    /// Finds the jobs, and adds their contents to `records`.
    pub(super) async fn read(
        leader: &'a Leader,
        group: &str,
        records: &mut ProjectRecords,
    ) -> anyhow::Result<Self> {
        let project = group.trim_start_matches('/').replace('/', ".");
        let [images, homes] = [IMAGES, HOMES].map(|kind| format!("{project}.{kind}."));
        let (mut jobs, mut pulls) = (Vec::new(), Vec::new());
        for listed in leader.call(routes::JOBS).await?.jobs {
            if listed.name.starts_with(&images) || listed.name.starts_with(&homes) {
                jobs.extend(job::find_if_any(leader, &listed.name).await?);
            }
        }
        jobs.sort_by(|one, other| one.defined_at.cmp(&other.defined_at));
        for job in jobs {
            let Some(container) = job.template.containers.first() else { continue };
            if let Some(service) = job.summary.name.strip_prefix(&homes) {
                let [paths, hosts] = ["PATHS", "HOSTS"].map(|variable| items(container, variable));
                records.homes.insert(service.into(), HostPaths { paths, hosts });
            } else if let Some(image) = &container.image {
                let pulled = image.name.split_once('@');
                records.images.extend(pulled.map(|(name, digest)| (name.into(), digest.into())));
                pulls.push((
                    job.summary.name,
                    pulled.map_or(image.name.as_str(), |(name, _)| name).to_owned(),
                ));
            }
        }
        Ok(Self { leader, project, pulls })
    }

    /// Returns an unused name for the job of a pull.
    pub(super) fn pull_name(&self) -> String {
        format!("{}.{IMAGES}.{:.8}", self.project, Uuid::new_v4().to_string())
    }

    pub(super) async fn set_image(&self, name: &str, digest: Option<&str>) -> anyhow::Result<()> {
        if let Some(digest) = digest {
            // If it is started by mistake, it must not run the image's program.
            let entrypoint =
                json!({"key": "entrypoint", "value": task_launch::legacy::DIGEST_PROGRAM});
            let image = json!({"name": format!("{name}@{digest}"), "parameters": [entrypoint]});
            self.define(&self.pull_name(), json!({"image": image})).await?;
        }
        self.delete_pulls(Some(name)).await
    }

    /// Deletes the jobs that were found for one image, or for all.
    pub(super) async fn delete_pulls(&self, only: Option<&str>) -> anyhow::Result<()> {
        for (job, image) in &self.pulls {
            if only.is_none_or(|name| name == image) {
                self.delete(job).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn set_home(
        &self,
        service: &str,
        home: Option<&HostPaths>,
    ) -> anyhow::Result<()> {
        let name = format!("{}.{HOMES}.{service}", self.project);
        let Some(HostPaths { paths, hosts }) = home else { return self.delete(&name).await };
        let environment = json!({"PATHS": paths.join(":"), "HOSTS": hosts.join(":")});
        self.define(&name, json!({"image": {"name": HOMES}, "environment": environment})).await
    }

    /// Defines a job with a Docker container of the minimum size.
    pub(super) async fn define(&self, name: &str, mut container: Value) -> anyhow::Result<()> {
        container["image"]["runtime"] = "docker".into();
        container["resources"] = json!({"cpus": 0.01, "mem": 32});
        let body = json!({"jobs": [{"name": name, "template": {"containers": [container]}}]});
        self.leader.call(routes::DEFINE_JOBS.with_bytes(body.to_string().into())).await.map(drop)
    }

    pub(super) async fn delete(&self, name: &str) -> anyhow::Result<()> {
        match self.leader.call(routes::DELETE_JOB.at(name)).await {
            Err(error) if !ServiceError::is_not_found(&error) => Err(error),
            _ => Ok(()),
        }
    }
}

fn items(container: &Container, variable: &str) -> Vec<String> {
    match container.environment.get(variable) {
        Some(Variable::Text(text)) => text.split(':').map(str::to_owned).collect(),
        _ => Vec::new(),
    }
}

//! Reads and deletes the records of a project that release 0.4.0 stored, which are jobs that never run.
//!
//! A leader of this release converts them, so only a leader of the previous one still has any.

use routes::types::{HostPaths, ProjectRecords};
use scheduler_core::template::{Container, Variable};

use super::project;
use super::records::{IMAGES, job_prefix};
use super::stack::delete_job_if_any;
use crate::client::Leader;
use crate::resolve::workload::list_jobs;
use crate::verbs::job;

/// The part of a job's name after the project, if the job has the hosts of a service.
pub(super) const HOMES: &str = "host_paths";

/// The jobs of one project.
pub(super) struct RecordJobs<'a> {
    leader: &'a Leader,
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
        let [of_images, of_homes] = [IMAGES, HOMES].map(|kind| job_prefix(group, kind));
        let (mut jobs, mut pulls) = (Vec::new(), Vec::new());
        for listed in list_jobs(leader, &project::job_prefix(group)).await? {
            if listed.name.starts_with(&of_images) || listed.name.starts_with(&of_homes) {
                jobs.extend(job::find_if_any(leader, &listed.name).await?);
            }
        }
        jobs.sort_by(|one, other| one.defined_at.cmp(&other.defined_at));
        for job in jobs {
            let Some(container) = job.template.containers.first() else { continue };
            if let Some(service) = job.summary.name.strip_prefix(&of_homes) {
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
        Ok(Self { leader, pulls })
    }

    /// Deletes the jobs that were found for an image.
    pub(super) async fn delete_pulls(&self, name: &str) -> anyhow::Result<()> {
        for (job, image) in &self.pulls {
            if name == image {
                delete_job_if_any(self.leader, job).await?;
            }
        }
        Ok(())
    }
}

fn items(container: &Container, variable: &str) -> Vec<String> {
    match container.environment.get(variable) {
        Some(Variable::Text(text)) => text.split(':').map(str::to_owned).collect(),
        _ => Vec::new(),
    }
}

//! Reads and writes the records of a project: its pulled digests, and the hosts of its removed services.

use compose::Names;
use routes::types::{ChangeProject, ProjectRecords};

use super::stored::RecordJobs;
use crate::client::Leader;

/// The part of a pull's job name after the project. The name of no project or service on the cluster has an underscore.
pub(super) const IMAGES: &str = "pulled_images";

/// Returns the start of the names of a project's jobs of one kind.
pub(super) fn job_prefix(group: &str, kind: &str) -> String {
    format!("{}{kind}.", super::project::job_prefix(group))
}

/// The records of one project.
pub(super) struct Records<'a> {
    leader: &'a Leader,
    pub(super) group: String,
    pub(super) current: ProjectRecords,
    jobs: RecordJobs<'a>,
}

impl<'a> Records<'a> {
    pub(super) async fn read(leader: &'a Leader, names: &Names) -> anyhow::Result<Self> {
        let group = names.group();
        let mut current = leader.call(routes::PROJECT.at(&group)).await?;
        // Each change deletes the jobs that it replaces, so a remaining job is the later record.
        let jobs = Box::pin(RecordJobs::read(leader, &group, &mut current)).await?;
        Ok(Self { leader, group, current, jobs })
    }

    /// Sets or deletes the digest of an image.
    pub(super) async fn set_image(
        &mut self,
        name: &str,
        digest: Option<String>,
    ) -> anyhow::Result<()> {
        let mut change = ChangeProject::default();
        change.images.insert(name.into(), digest.clone());
        self.leader.call(routes::CHANGE_PROJECT.at(&self.group).with(&change)).await?;
        self.jobs.delete_pulls(name).await?;
        self.current.images.remove(name);
        self.current.images.extend(digest.map(|digest| (name.into(), digest)));
        Ok(())
    }
}

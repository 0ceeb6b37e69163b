//! Reads and writes the records of a project: its pulled digests, and the hosts of its removed services.

use compose::Names;
use routes::types::{ChangeProject, ErrorCode, HostPaths, ProjectRecords};

use super::record_jobs::RecordJobs;
use crate::client::{Leader, ServiceError, TooOld};

/// The records of one project.
pub(super) struct Records<'a> {
    leader: &'a Leader,
    group: String,
    pub(super) current: ProjectRecords,
    /// Whether the cluster is below feature level 7, and can keep records only as `jobs`.
    pub(super) has_older_masters: bool,
    pub(super) jobs: RecordJobs<'a>,
}

impl<'a> Records<'a> {
    pub(super) async fn read(leader: &'a Leader, names: &Names) -> anyhow::Result<Self> {
        let group = names.group();
        let stored = match leader.call(routes::PROJECT.at(&group)).await {
            Err(error)
                if error.is::<TooOld>() || ServiceError::has(&error, ErrorCode::Conflict) =>
            {
                None
            }
            found => Some(found?),
        };
        let (has_older_masters, mut current) = (stored.is_none(), stored.unwrap_or_default());
        // Each change deletes the jobs that it replaces, so a remaining job is the later record.
        let jobs = Box::pin(RecordJobs::read(leader, &group, &mut current)).await?;
        Ok(Self { leader, group, current, has_older_masters, jobs })
    }

    /// Sets or deletes the digest of an image.
    pub(super) async fn set_image(
        &mut self,
        name: &str,
        digest: Option<String>,
    ) -> anyhow::Result<()> {
        let mut change = ChangeProject::default();
        change.images.insert(name.into(), digest.clone());
        self.store(&change).await?;
        self.jobs.set_image(name, digest.as_deref().filter(|_| self.has_older_masters)).await?;
        self.current.images.remove(name);
        self.current.images.extend(digest.map(|digest| (name.into(), digest)));
        Ok(())
    }

    /// Deletes the digests of all images.
    pub(super) async fn clear_images(mut self) -> anyhow::Result<()> {
        for name in std::mem::take(&mut self.current.images).keys() {
            self.set_image(name, None).await?;
        }
        self.jobs.delete_pulls(None).await
    }

    /// Sets or deletes the hosts of a service.
    pub(super) async fn set_home(
        &mut self,
        service: &str,
        home: Option<HostPaths>,
    ) -> anyhow::Result<()> {
        let mut change = ChangeProject::default();
        change.homes.insert(service.into(), home.clone());
        self.store(&change).await?;
        self.jobs.set_home(service, home.as_ref().filter(|_| self.has_older_masters)).await?;
        self.current.homes.remove(service);
        self.current.homes.extend(home.map(|home| (service.into(), home)));
        Ok(())
    }

    async fn store(&self, change: &ChangeProject) -> anyhow::Result<()> {
        if self.has_older_masters {
            return Ok(());
        }
        self.leader.call(routes::CHANGE_PROJECT.at(&self.group).with(change)).await
    }
}

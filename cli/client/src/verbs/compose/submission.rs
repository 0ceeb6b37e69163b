//! Plans the release of `mesolith compose up`, and submits exactly that plan.

use routes::types::{DefineRelease, ErrorCode, ReleasePlan, ServiceState, StartedRelease};

use super::project::Deployed;
use super::stack::Stack;
use crate::client::{Leader, ServiceError};

/// How often a release is planned before the command fails. Each time, another change of the project has succeeded.
pub(super) const PLANS_MAX: usize = 10;

/// The request for a release.
pub(super) struct Submission<'a> {
    pub(super) leader: &'a Leader,
    pub(super) stack: &'a Stack,
    pub(super) deployed: &'a Deployed,
    /// It lacks the definitions.
    pub(super) request: DefineRelease,
    /// Whether every master takes the secrets and the isolation in the request, and knows the version of a plan.
    pub(super) is_atomic: bool,
}

impl Submission<'_> {
    /// Validates the release, and returns what it would do.
    pub(super) async fn plan(&mut self) -> anyhow::Result<ReleasePlan> {
        loop {
            let result = Box::pin(self.stack.plan_release(self.leader, &self.request)).await;
            match result {
                Ok(plan) => return Ok(plan),
                Err(error) => Box::pin(self.skip_removed(error)).await?,
            }
        }
    }

    /// Hands the release to the leader. If the project has changed since `plan`, it makes another plan, and calls `accept` with that.
    pub(super) async fn start(
        &mut self,
        mut plan: ReleasePlan,
        accept: impl Fn(&ReleasePlan) -> anyhow::Result<()>,
    ) -> anyhow::Result<StartedRelease> {
        let mut plans = 1;
        loop {
            let mut release = self.stack.release(&self.request);
            if self.is_atomic {
                release = release.query("ifVersion", &plan.version);
            }
            let result = self.leader.call(release).await;
            match result {
                Ok(started) => {
                    super::releases::announce(&plan);
                    return Ok(started);
                }
                Err(error)
                    if ServiceError::has(&error, ErrorCode::Changed) && plans < PLANS_MAX =>
                {
                    plans += 1;
                }
                Err(error) => Box::pin(self.skip_removed(error)).await?,
            }
            plan = self.plan().await?;
            accept(&plan)?;
        }
    }

    /// Drops the orphans from a rejected request that an earlier release has removed meanwhile. Without any, returns `error`.
    async fn skip_removed(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        let request = &mut self.request;
        let count = request.remove.len() + request.remove_jobs.len();
        if count == 0 || !ServiceError::is_not_found(&error) {
            return Err(error);
        }
        let Deployed { mut services, jobs, .. } =
            Deployed::read(self.leader, self.deployed.names.clone(), None).await?;
        services.retain(|service| service.state != ServiceState::Removing);
        request.remove.retain(|id| services.iter().any(|service| service.id == *id));
        request.remove_jobs.retain(|name| jobs.iter().any(|job| job.name == *name));
        if request.remove.len() + request.remove_jobs.len() < count { Ok(()) } else { Err(error) }
    }
}

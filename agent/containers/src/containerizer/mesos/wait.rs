//! Waits for a container to terminate, and determines the cause.

use std::sync::PoisonError;
use std::time::Duration;

use agent_model::container_id;
use agent_model::exit::{Exit, Limitation, LimitedResource};
use futures::StreamExt;

use futures::stream::FuturesUnordered;

use super::Components;

const TASK_USER_HINT: &str =
    "it ran as the task's user, not the image's (see the agent's --docker-user)";

/// Returns whether a limit of disk space has ended a program. A task, or a slot's latest index, may have succeeded first.
fn is_disk_victim(exit: &Exit, observed: Option<&Limitation>) -> bool {
    use LimitedResource::{Disk, Volume};
    exit.status != Some(0)
        && observed.is_some_and(|it| matches!(it.resource, Disk { .. } | Volume { .. }))
}

impl Components {
    /// Waits for the container's exit, and kills it if it exceeds a limit.
    pub(super) async fn wait(&self, container_id: &str) -> Exit {
        let (mut end, directory) =
            (self.launcher.wait(container_id), self.launcher.directory(container_id));
        let isolators = || self.isolation.isolators.iter();
        let watched = isolators().filter_map(|isolator| isolator.watch(container_id));
        let mut watched: FuturesUnordered<_> =
            watched.chain([self.forced_stops.watch(container_id)]).collect();
        let fatal = async {
            while let Some(limitation) = watched.next().await {
                if !self.is_survivable(container_id, &limitation) {
                    return Some(limitation);
                }
                tracing::warn!(container_id, "a process was OOM-killed: {}", limitation.message);
            }
            None
        };
        let (mut exit, observed) = tokio::select! {
            biased;
            exit = &mut end => (exit, None),
            Some(limitation) = fatal => {
                if let Err(error) = directory.record_limitation(&limitation) {
                    tracing::warn!(container_id, %error, "cannot persist container limitation");
                }
                self.kill(container_id, Duration::ZERO);
                (end.await, Some(limitation))
            }
        };
        agent_shim::progress_file::complete_exit(&directory, &mut exit);
        if let Some(cause) = exit.slot_failure.take() {
            tracing::info!(container_id, "a task slot {cause}");
        }
        if is_disk_victim(&exit, observed.as_ref()) && self.forced_stops.contains(container_id) {
            let mut victims = self.disk_victims.lock().unwrap_or_else(PoisonError::into_inner);
            victims.push(container_id::outermost(container_id).to_owned());
        }
        let has_failed = exit.killed.is_none() && exit.status != Some(0);
        // A limit may have been exceeded unobserved, while the agent was down or before it reacted.
        let unobserved = || {
            let mut exceeded =
                isolators().filter_map(|isolator| isolator.exceeded_limit(container_id));
            exceeded.find(|limitation| has_failed || !self.is_survivable(container_id, limitation))
        };
        exit.limitation =
            observed.or_else(unobserved).or_else(|| directory.limitation().ok().flatten());
        // The shim misses the peak of a victim whose parent was killed before it could reap it.
        if let Some(Limitation { resource: LimitedResource::Memory { limit_mb }, .. }) =
            &exit.limitation
            && let Some(usage) = exit.accounting.as_mut().and_then(|it| it.usage.as_mut())
        {
            usage.memory_kb = usage.memory_kb.max(limit_mb.saturating_mul(1024));
        }
        // Only a job has accounting. Its shell may have ignored the death of a pipeline's first process.
        if exit.accounting.is_some() && exit.status == Some(0) && exit.limitation.is_none() {
            let cause = isolators().find_map(|it| it.explain_lost_process(container_id));
            exit.limitation =
                cause.map(|message| Limitation { resource: LimitedResource::Custom, message });
        }
        if exit.failure.is_none() && exit.status != Some(0) {
            exit.failure = isolators().find_map(|isolator| isolator.explain_failure(container_id));
            if let Some(cause) = &exit.failure {
                tracing::warn!(container_id, "{cause}");
            }
        }
        // Most images expect their own user, which Mesos runs them as.
        if has_failed
            && exit.failure.is_none()
            && matches!(exit.status, Some(status) if libc::WIFEXITED(status))
            && self.has_replaced_image_user(container_id)
        {
            exit.failure = Some(TASK_USER_HINT.to_owned());
        }
        exit
    }

    /// Returns whether this is a DOCKER container that `--docker-user=image` would run as its image's user.
    fn has_replaced_image_user(&self, container_id: &str) -> bool {
        container_id::parent(container_id).is_none()
            && self
                .launcher
                .directory(container_id)
                .read_spec()
                .is_ok_and(|spec| spec.docker.as_ref().is_some_and(|it| !it.has_root_authority))
    }

    /// Returns whether this is an OOM kill in a top-level DOCKER container. As under Docker, its program decides
    /// whether to continue. A job's does not: after `producer | gzip`, its shell exits with 0 and a truncated result.
    fn is_survivable(&self, container_id: &str, limitation: &Limitation) -> bool {
        matches!(limitation.resource, LimitedResource::Memory { .. })
            && container_id::parent(container_id).is_none()
            && self
                .launcher
                .directory(container_id)
                .read_spec()
                .is_ok_and(|spec| spec.docker.is_some() && !spec.is_job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_succeeds_before_its_eviction_is_no_victim() {
        let limitation =
            Limitation { resource: LimitedResource::Disk { limit_mb: 1 }, message: String::new() };
        let cases =
            [(libc::SIGKILL, Some(&limitation)), (0, Some(&limitation)), (libc::SIGKILL, None)];
        let found = cases.map(|(status, observed)| {
            is_disk_victim(&Exit { status: Some(status), ..Exit::default() }, observed)
        });
        assert_eq!(found, [true, false, false]);
    }
}

//! Limits queries of the history to the namespaces of a client that may not view everything.

use history::Moment;
use history::tenancy::Tenancy;
use task_usage::names::workload_of;

use crate::request::{Error, Request};
use crate::store::Store;
use crate::why::{Before, TaskHistory};

/// Returns `None` for a client that may view everything.
pub(crate) fn tenancy(store: &Store, request: &Request) -> Option<Tenancy> {
    request.viewer.redactor.map(|_| Tenancy::of(&request.viewer.rights, &store.source.newest()))
}

/// Returns a member's view of a task's history. Another namespace's task is indistinguishable from an unknown one.
pub(crate) fn story(
    tenancy: &Tenancy,
    asked: &str,
    found: Result<TaskHistory, Error>,
) -> Result<TaskHistory, Error> {
    let is_own = |story: &TaskHistory| {
        if tenancy.has_framework(&story.framework_id) {
            return true;
        }
        let began = story.steps.first().and_then(|it| Moment::beginning(&it.time).ok());
        let (Some(workload), Some(Moment::Time(at))) = (workload_of(&story.task_id), began) else {
            return false;
        };
        tenancy.framework() == Some(story.framework_id.as_str()) && tenancy.owns(&workload, at)
    };
    match found {
        Ok(mut story) if is_own(&story) => {
            // Offers and the claimant of an eviction concern all namespaces. The last update explains the eviction too.
            let shared = ["its framework received offer", "Preempted by"];
            story.steps.retain(|step| !shared.iter().any(|it| step.what.starts_with(it)));
            let totals =
                |Before { offers, declined, .. }| Before { offers, declined, ..Before::default() };
            Ok(TaskHistory { before: story.before.map(totals), ..story })
        }
        Err(error @ Error::Journal(_)) => Err(error),
        _ => Err(Error::NotFound(format!("unknown task '{asked}' in your namespaces"))),
    }
}

//! Decides the requests that start and cancel operations.

use std::sync::Arc;

use statemachine::cluster::FeatureLevel;

use super::driver::{Action, Context};
use crate::event::Event;
use crate::host::{Requester, View};
use crate::model::operations::{Id, Operation, Plan, Submission, Target, Verdict, Work};
use crate::model::{State, Timeline};
use crate::services::Rejection;

/// The maximum number of running operations with one target.
const RUNNING_MAX: usize = 8;

/// A submission that has passed all checks.
#[derive(Debug)]
pub struct Admitted {
    pub target: Target,
    pub plan: Plan,
    pub(super) work: Work,
    pub(super) earlier: Earlier,
}

/// What a submission means for a running operation, which is named by its number.
#[derive(Debug)]
pub(super) enum Earlier {
    Unaffected,
    /// It already does this work, so the submission starts nothing.
    Joined(u64),
    /// These end, after the actions.
    Superseded(Vec<u64>, Vec<Action>),
}

/// Validates a submission without changing anything, so a dry run uses it too.
pub fn admit(
    state: &State,
    view: View<'_>,
    submission: &Submission,
) -> Result<Admitted, Rejection> {
    if view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
        return Err(Rejection::Conflict(format!(
            "a {} needs feature level {}; finish the upgrade of the masters, or use the CLI of 0.5.0 until then",
            submission.work.kind(),
            FeatureLevel::SAFE_DEFAULTS
        )));
    }
    let mut admitted = submission.work.driver().admit(state, view)?;
    if crate::planted("StopNotAnnounced") {
        admitted.plan.effects.retain(|effect| effect.workload().is_none());
    }
    if submission.digest.as_deref().is_some_and(|digest| digest != admitted.plan.digest())
        && !crate::planted("StalePlanConfirmed")
    {
        let cause = "the plan has changed since the dry run, so nothing was done; review it again";
        return Err(Rejection::Changed(cause.into()));
    }
    let running = state.operations.running.values();
    if running.filter(|other| other.target == admitted.target).count() >= RUNNING_MAX {
        return Err(Rejection::Conflict(format!(
            "{} has {RUNNING_MAX} running operations, which is the limit; see `mesolith operation list`",
            admitted.target
        )));
    }
    Ok(admitted)
}

/// Returns the number of a submission's operation, and the actions that start it.
pub(crate) fn start(
    (state, view): (&State, View<'_>),
    submission: &Submission,
    Requester { principal: author, reason }: Requester,
    timeline: Timeline,
) -> Result<(u64, Vec<Action>), Rejection> {
    let Admitted { target, plan, work, earlier } = admit(state, view, submission)?;
    let number = state.operations.latest + 1;
    let mut actions = match earlier {
        Earlier::Unaffected => Vec::new(),
        Earlier::Joined(running) => return Ok((running, Vec::new())),
        Earlier::Superseded(running, mut actions) => {
            let end = |earlier| ended(earlier, &target, Verdict::Superseded(number));
            actions.extend(running.into_iter().map(end));
            actions
        }
    };
    let (at, plan) = (view.now, Arc::new(plan));
    let operation = Arc::new(Operation {
        number,
        at,
        author,
        reason,
        target,
        plan,
        work,
        since: at,
        timeline,
        verdict: None,
    });
    actions.push(Action::Record(Box::new(Event::OperationStarted { operation })));
    Ok((number, actions))
}

fn ended(number: u64, target: &Target, verdict: Verdict) -> Action {
    Action::Record(Box::new(Event::OperationEnded { number, target: target.clone(), verdict }))
}

/// Rejects a cancellation.
pub(crate) fn too_late(id: &Id, cause: &str) -> Rejection {
    Rejection::Conflict(format!("cannot cancel operation {id}: {cause}"))
}

/// Returns the actions that cancel an operation other than a release.
pub(crate) fn cancel(
    (state, view): (&State, View<'_>),
    seed: u64,
    number: u64,
    cause: Arc<str>,
) -> Result<Vec<Action>, Rejection> {
    let operation = state.operations.get(number);
    let operation = operation.ok_or_else(|| Rejection::NotFound(format!("operation {number}")))?;
    if operation.verdict.is_some() {
        return Err(too_late(&Id::Number(number), "it has ended"));
    }
    let context = Context { state, view, seed, operation };
    let mut actions = operation.work.driver().cancel(context)?;
    actions.retain(|_| !crate::planted("CancelledWorkContinues"));
    actions.push(ended(number, &operation.target, Verdict::Cancelled(cause)));
    Ok(actions)
}

//! Decides whether an index runs again after its task has terminated.

use std::sync::Arc;

use statemachine::{Reason, TaskState, Time};

use crate::model::{Attempt, AttemptEnd, EndCause, JobSpec, PREEMPTED, Run, Verdict, messages};

/// Growing delays end at one day.
const DELAY_MAX_MS: u64 = 86_400_000;
/// The minimum delay after the master rejected a launch. Without it, one step would use up all retries.
const REJECTION_DELAY_MS: u64 = 1000;

/// What is known about a terminated task.
#[derive(Clone, Debug)]
pub(crate) struct Ending {
    pub(crate) at: Time,
    pub(crate) state: TaskState,
    pub(crate) reason: Option<Reason>,
    pub(crate) message: Arc<str>,
    pub(crate) cause: EndCause,
    /// As its agent reports it.
    pub(crate) exit_code: Option<u8>,
    /// Whether its agent is draining.
    pub(crate) is_drained: bool,
}

pub(crate) fn end_of(
    spec: &JobSpec,
    run: &Run,
    attempt: &Attempt,
    ending: Ending,
    default_delay_ms: u64,
) -> AttemptEnd {
    let Ending { at, state, reason, mut message, mut cause, exit_code, is_drained } = ending;
    // A kill for memory or by a reboot is not the task's own result.
    let exit_code = match exit_code {
        Some(code) => (cause == EndCause::Exited).then_some(code),
        None => messages::exit_code_in(&message),
    };
    let limit_ms = spec.time_limit_ms.filter(|it| at.since_ms(attempt.launched_at) >= *it);
    let failure = || {
        if attempt.failures >= spec.retry.retries {
            return Verdict::Failed;
        }
        let first_ms = spec.retry.delay_ms.unwrap_or(default_delay_ms);
        let grow = |it: u64, _| {
            (it.saturating_mul(spec.retry.factor_permille.into()) / 1000)
                .min(DELAY_MAX_MS.max(first_ms))
        };
        let delay_ms = (0..attempt.failures).fold(first_ms, grow);
        let delay_ms = if crate::planted("JobRetriedAtOnce") { 0 } else { delay_ms };
        Verdict::Retry(at.after_ms(delay_ms.max(if state == TaskState::Error {
            REJECTION_DELAY_MS
        } else {
            0
        })))
    };
    let verdict = match (state, limit_ms) {
        (TaskState::Finished, _) if !crate::planted("FinishedIndexRetried") => Verdict::Succeeded,
        _ if run.stopping.is_some() => Verdict::Failed,
        _ if reason == Some(PREEMPTED) && !crate::planted("PreemptionUsesRetry") => {
            Verdict::Displaced
        }
        (TaskState::Killed, Some(limit_ms)) => {
            cause = EndCause::TimeLimit;
            message =
                format!("Killed after its time limit of {} s", limit_ms as f64 / 1000.0).into();
            failure()
        }
        // The drain may have been cancelled since the kill.
        _ if attempt.is_evacuated => Verdict::Displaced,
        (TaskState::Dropped | TaskState::Lost, _) if reason == Some(Reason::AGENT_DRAINING) => {
            Verdict::Displaced
        }
        (TaskState::Killed, None) if is_drained || reason == Some(Reason::AGENT_DRAINING) => {
            Verdict::Displaced
        }
        // As in Chronos, a task that an operator killed is not retried.
        (TaskState::Killed, None) => Verdict::Failed,
        (TaskState::Failed, _)
            if exit_code.is_some_and(|it| spec.policy.fatal_exit_codes.contains(&it)) =>
        {
            Verdict::Failed
        }
        _ => failure(),
    };
    let end = AttemptEnd::new(at, state, message, verdict);
    if state == TaskState::Finished { end } else { AttemptEnd { cause: cause.into(), ..end } }
}

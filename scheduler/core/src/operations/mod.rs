//! Operations: the leader takes each through its stages, from the state alone. Each stage is journaled together with the
//! work that it starts, so neither the client nor the leader must stay.
//!
//! A kind of operation is a variant of [`Work`], and a module that implements `Driver` for it.

mod backup;
mod copy;
mod drain;
mod driver;
mod host;
pub mod removal;
mod request;
mod restore;
mod retirement;
mod wait;

pub use self::drain::{consent_wait, draining_waits};
use self::driver::Driver;
pub(crate) use self::driver::{Action, Context, Move, Next};
pub use self::host::data::check_mesos_removal;
pub use self::host::images::image_obstacle;
pub use self::request::{Admitted, admit};
pub(crate) use self::request::{cancel, start, too_late};
pub use self::wait::{Done, Wait};
use crate::host::View;
use crate::model::operations::{Operation, RetirementStage, Verdict, Work};
use crate::model::{State, Timeline};
use crate::services::Rejection;

impl Work {
    fn driver(&self) -> &dyn Driver {
        match self {
            Self::Drain(drain) => drain,
            Self::Backup(backup) => backup,
            Self::Removal(removal) => &**removal,
            Self::Restore(restore) => restore,
            Self::Copy(copy) => &**copy,
            Self::Retirement(retirement) => retirement,
        }
    }

    /// Returns the name of its kind.
    pub fn kind(&self) -> &'static str {
        self.driver().kind()
    }

    /// Returns the name of its stage.
    pub fn stage(&self) -> &'static str {
        self.driver().stage()
    }
}

/// Returns what a running operation does now, if anything.
pub(crate) fn next(context: Context<'_>, timeline: Timeline) -> Option<Move> {
    // The lost part of the journal may have completed it, and the volumes may have later writes.
    if context.operation.timeline != timeline {
        let cause = "the masters were restored from a backup";
        return Some(Move::end(Verdict::Cancelled(cause.into())));
    }
    let next = context.operation.work.driver().next(context);
    next.unwrap_or_else(|cause| Some(Move::end(Verdict::Failed(cause.to_string().into()))))
}

/// Returns the last step of a retirement whose master has left the quorum, or cannot leave it.
pub(crate) fn finish_retirement(
    context: Context<'_>,
    next: Result<Box<platform_state::nodes::Authority>, String>,
) -> Result<Move, Rejection> {
    match &context.operation.work {
        Work::Retirement(own) if own.stage == RetirementStage::LeavingQuorum => {
            let step = next.map_err(Rejection::Conflict);
            let step = step.and_then(|next| own.finish(context, Some(*next)));
            Ok(step.unwrap_or_else(|cause| Move::end(Verdict::Failed(cause.to_string().into()))))
        }
        _ => Err(Rejection::Conflict("the operation does not wait for a master".into())),
    }
}

/// Lists what an operation waits for.
pub fn waits(state: &State, view: View<'_>, operation: &Operation) -> Vec<Wait> {
    if operation.verdict.is_some() {
        return Vec::new();
    }
    operation.work.driver().waits(Context { state, view, seed: 0, operation })
}

/// Lists the parts of an operation that are complete.
pub fn done(state: &State, view: View<'_>, operation: &Operation) -> Vec<Done> {
    operation.work.driver().done(Context { state, view, seed: 0, operation })
}

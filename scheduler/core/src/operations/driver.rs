//! What each kind of operation implements. All of it is a pure function of the state.

use platform_state::backups::Transfer;

use super::request::Admitted;
use super::wait::{Done, Wait};
use crate::host::View;
use crate::model::State;
use crate::model::operations::{Operation, Verdict, Work};
use crate::services::{self, Rejection};

/// The rules of one kind of operation.
pub(super) trait Driver {
    fn kind(&self) -> &'static str;

    fn stage(&self) -> &'static str;

    /// Checks everything that can be checked in advance, and returns the plan.
    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection>;

    /// Returns the next stage, or `None` to wait. An error fails the operation. The leader calls it after each change of
    /// the state, and at least once a second.
    fn next(&self, context: Context<'_>) -> Result<Option<Move>, Rejection>;

    /// Lists what the current stage waits for. Only clients read that, so it may be expensive.
    fn waits(&self, context: Context<'_>) -> Vec<Wait>;

    /// Lists the parts that are complete, also after the operation has ended. Only clients read that.
    fn done(&self, context: Context<'_>) -> Vec<Done>;

    /// Returns what a cancellation stops or undoes, or why it is too late for one.
    fn cancel(&self, context: Context<'_>) -> Result<Vec<Action>, Rejection>;
}

/// A running operation, and the states.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    pub(crate) state: &'a State,
    pub(crate) view: View<'a>,
    /// A fresh random number, for the id of a deployment.
    #[expect(dead_code, reason = "no driver starts a deployment")]
    pub(crate) seed: u64,
    pub(crate) operation: &'a Operation,
}

/// One step of an operation. Its actions and its result are in one journal entry.
#[derive(Debug)]
pub(crate) struct Move {
    /// The first one that is rejected fails the operation.
    pub(crate) actions: Vec<Action>,
    pub(crate) next: Next,
}

/// The result of a step.
#[derive(Debug)]
pub(crate) enum Next {
    Stage(Work),
    End(Verdict),
}

/// What the leader does on behalf of an operation's author.
#[derive(Debug)]
pub(crate) enum Action {
    Services(Box<services::Command>),
    Jobs(Box<crate::jobs::Command>),
    Cluster(Box<statemachine::Command>),
    /// Asks the agent of an instance what its container has outside volumes.
    Inspect(Box<crate::model::Instance>),
    /// Records an event that is already decided.
    Record(Box<crate::event::Event>),
}

impl Move {
    pub(super) fn to(work: Work, actions: Vec<Action>) -> Self {
        Self { actions, next: Next::Stage(work) }
    }

    pub(super) fn end(verdict: Verdict) -> Self {
        Self { actions: Vec::new(), next: Next::End(verdict) }
    }
}

impl Action {
    pub(super) fn platform(command: impl Into<platform_state::Command>) -> Self {
        Self::Services(Box::new(services::Command::Platform(command.into())))
    }

    pub(super) fn cluster(command: impl Into<statemachine::Command>) -> Self {
        Self::Cluster(Box::new(command.into()))
    }
}

impl Context<'_> {
    /// Returns the numbers that transfers get if they start now, and the action that starts them.
    pub(super) fn start_transfers(
        self,
        transfers: Vec<Transfer>,
    ) -> Result<(Vec<u64>, Action), Rejection> {
        let started = self.state.start_transfers(self.view.now, transfers)?;
        Ok((started.numbers, Action::platform(started.command)))
    }
}

//! Records the stages of operations, and performs their actions.

use std::sync::Arc;

use platform_state::nodes::Authority;
use statemachine::Principal;

use super::Step;
use super::review::Review;
use crate::event::Event;
use crate::host::Requester;
use crate::model::Reply;
use crate::model::operations::{Id, Operation, Submission, Verdict};
use crate::operations::{self, Action, Context, Move, Next};
use crate::services::Rejection;

impl Step<'_> {
    /// Records an operation, and takes its first step in the entry of its request.
    pub(super) fn start_operation(
        &mut self,
        submission: &Submission,
        author: Option<&Principal>,
    ) -> Result<Reply, Rejection> {
        let (view, requester) = (self.host.view(), self.requester(author));
        let (number, actions) = operations::start(
            (&self.scheduler.state, view),
            submission,
            requester.clone(),
            self.scheduler.timeline(view.cluster),
        )?;
        self.perform(actions, &requester)?;
        self.advance_operation(number);
        Ok(Reply::Operation(number))
    }

    pub(super) fn cancel_operation(
        &mut self,
        id: &Id,
        author: Option<&Principal>,
    ) -> Result<Reply, Rejection> {
        let cause: Arc<str> =
            author.map_or_else(|| "on request".into(), |name| format!("by {name}").into());
        match id {
            Id::Release(project, number) => self.cancel_release(project, *number, cause)?,
            Id::Number(number) => {
                let (seed, view) = (self.host.random(), self.host.view());
                let actions =
                    operations::cancel((&self.scheduler.state, view), seed, *number, cause)?;
                self.perform(actions, &self.requester(author))?;
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn finish_retirement(
        &mut self,
        number: u64,
        next: Result<Box<Authority>, String>,
    ) -> Result<Reply, Rejection> {
        let operation = self.scheduler.state.operations.running.get(&number).cloned();
        let operation =
            operation.ok_or_else(|| Rejection::NotFound(format!("operation {number}")))?;
        let (state, view) = (&self.scheduler.state, self.host.view());
        let context = Context { state, view, seed: 0, operation: &operation };
        let step = operations::finish_retirement(context, next)?;
        self.take_step(&operation, step);
        Ok(Reply::Done)
    }

    fn requester(&self, author: Option<&Principal>) -> Requester {
        Requester { principal: author.cloned(), reason: self.host.reason() }
    }

    /// Takes one step of each running operation that can. Each step makes another review due.
    pub(super) fn review_operations(&mut self) {
        let running = self.scheduler.state.operations.running.clone();
        let at = (!running.is_empty()).then(|| self.now());
        self.scheduler.agenda.operations = Review::after(at);
        for number in running.keys() {
            self.advance_operation(*number);
        }
    }

    fn advance_operation(&mut self, number: u64) {
        let Some(operation) = self.scheduler.state.operations.running.get(&number).cloned() else {
            return;
        };
        let (seed, view, state) = (self.host.random(), self.host.view(), &self.scheduler.state);
        let context = Context { state, view, seed, operation: &operation };
        let Some(step) = operations::next(context, self.scheduler.timeline(view.cluster)) else {
            return;
        };
        self.take_step(&operation, step);
    }

    fn take_step(&mut self, operation: &Operation, step: Move) {
        let number = operation.number;
        let requester =
            Requester { principal: operation.author.clone(), reason: operation.reason.clone() };
        let next = match self.perform(step.actions, &requester) {
            Ok(()) => step.next,
            Err(cause) => Next::End(Verdict::Failed(cause.to_string().into())),
        };
        let target = operation.target.clone();
        match next {
            Next::Stage(work) if work == operation.work => {}
            Next::Stage(work) => self.record(&Event::OperationAdvanced { number, target, work }),
            Next::End(verdict) => self.record(&Event::OperationEnded { number, target, verdict }),
        }
    }

    fn perform(&mut self, actions: Vec<Action>, requester: &Requester) -> Result<(), Rejection> {
        let author = requester.principal.as_ref();
        for action in actions {
            match action {
                Action::Services(command) => {
                    self.scheduler.decide_as(self.host, &command, author)?;
                }
                Action::Jobs(command) => self.scheduler.decide_jobs(self.host, &command)?,
                Action::Cluster(command) => {
                    let called = self.host.call_for(*command, requester.clone());
                    let (_, events) =
                        called.map_err(|cause| Rejection::Conflict(cause.to_string()))?;
                    self.scheduler.observe(self.host.view().cluster, &events);
                }
                Action::Inspect(instance) => {
                    self.request_inspection(&instance);
                }
                Action::Record(event) => {
                    let authored = author.and_then(|author| event.authored_by(author));
                    self.record(&authored.unwrap_or(*event));
                }
            }
        }
        Ok(())
    }
}

//! Runs the built-in scheduler inside the leader's iteration, so that its decisions and their launches share one entry.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use platform_state::audit;
use scheduler_core::services::{
    Command as ServiceCommand, Rejection as ServiceRejection, Reply as ServiceReply, STEP_CAUSE,
};
use scheduler_core::{Event as SchedulerEvent, Host, Record, Requester, SESSION, Scheduler, View};
use statemachine::allocator::{Allocate, Exclusions, ProposeOffers};
use statemachine::task::Update;
use statemachine::{
    AgentId, Command, Directive, Effect, Event, FrameworkMessage, Rejection, Reply, Session, State,
    TaskKey,
};

use super::{Caller, Core, Decided, Input, Iteration};
use crate::leader::plan::Plan;

/// An input of the leader.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all inputs are commands")]
pub(crate) enum Work<T> {
    Command(Input<T>),
    Transaction(Caller, TransactionBody<T>),
    Planned(Plan, Caller, T),
    /// An agent's message to the scheduler, with the session that carried it.
    Notice(AgentId, Session, task_orders::Notice),
}

impl<T> Work<T> {
    /// Returns the sender of a request.
    pub(super) fn caller(&self) -> Option<&Caller> {
        match self {
            Self::Command(Input { caller, .. })
            | Self::Transaction(caller, _)
            | Self::Planned(_, caller, _) => Some(caller),
            Self::Notice(..) => None,
        }
    }
}

/// Reads the working state and decides scheduler commands. Its result is released after their commit.
pub(crate) struct TransactionBody<T>(pub(crate) Box<Body<T>>);

type Body<T> = dyn FnOnce(&mut Transaction<'_>) -> T + Send + Sync;

impl<T> fmt::Debug for TransactionBody<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TransactionBody")
    }
}

/// Access to the working states for one request.
pub(crate) struct Transaction<'a> {
    scheduler: &'a mut Scheduler,
    host: &'a mut dyn RecordingHost,
    caller: Caller,
}

impl Transaction<'_> {
    pub(crate) fn report_silence(&mut self, silent: BTreeMap<AgentId, Session>) {
        self.scheduler.report_silence(self.host.view().cluster, silent);
    }
}

impl scheduler_api::Transaction for Transaction<'_> {
    fn states(&self) -> (&scheduler_core::State, View<'_>) {
        (self.scheduler.state(), self.host.view())
    }

    fn decide(&mut self, command: &ServiceCommand) -> Result<ServiceReply, ServiceRejection> {
        self.host.begin(command.name(), self.caller.clone());
        self.scheduler.decide_as(self.host, command, self.caller.principal.as_ref())
    }

    fn decide_jobs(
        &mut self,
        command: &scheduler_core::jobs::Command,
    ) -> Result<(), ServiceRejection> {
        self.host.begin(command.name(), self.caller.clone());
        self.scheduler.decide_jobs(self.host, command)
    }

    fn remember(&mut self, receipt: scheduler_core::model::Receipt) {
        self.scheduler.remember(self.host, receipt);
    }
}

impl Transaction<'_> {
    pub(crate) fn switch(&mut self, switch: scheduler_core::Switch) {
        self.host.begin(switch.name(), self.caller.clone());
        self.scheduler.switch(self.host, switch);
    }
}

pub(super) trait RecordingHost: Host {
    /// Attributes the following scheduler events to a command and its sender.
    fn begin(&mut self, cause: &str, caller: Caller);
}

struct IterationHost<'a, T> {
    core: &'a mut Core<T>,
    turn: &'a mut Iteration<T>,
}

impl<T> Iteration<T> {
    /// Records the reason for the cluster's record at this position, if there is one.
    pub(super) fn explain_record(&mut self, position: usize, reason: &str) {
        let Some(record) = self.records.get(position) else { return };
        self.scheduled.begin(Record {
            cause: record.cause.as_str().into(),
            principal: record.principal.clone(),
            origin: record.origin.clone(),
            events: Vec::new(),
        });
        self.push_reason(reason);
    }

    fn push_reason(&mut self, reason: &str) {
        let given = audit::Event::ReasonGiven { reason: reason.into() };
        self.scheduled.push(&SchedulerEvent::Platform(given.into()));
    }
}

impl<T> Core<T> {
    pub(super) fn transact(
        &mut self,
        turn: &mut Iteration<T>,
        caller: Caller,
        body: TransactionBody<T>,
    ) {
        let ticket = self.with_scheduler(turn, |scheduler, host| {
            (body.0)(&mut Transaction { scheduler, host, caller })
        });
        turn.decided.push(Decided::reply(Some(ticket), Ok(Reply::Done)));
    }

    /// Decides a request, and records its reason if it recorded anything else.
    pub(super) fn explain(&mut self, turn: &mut Iteration<T>, reason: &str, work: Work<T>) {
        let (records, scheduled) = (turn.records.len(), turn.scheduled.bytes());
        self.dispatch(turn, work);
        if turn.scheduled.bytes() == scheduled {
            return turn.explain_record(records, reason);
        }
        turn.push_reason(reason);
    }

    pub(super) fn step_scheduler(&mut self, turn: &mut Iteration<T>) {
        if self.scheduler.is_due(&self.state, turn.now) {
            self.with_scheduler(turn, |scheduler, host| {
                host.begin(STEP_CAUSE, Caller::default());
                scheduler.step(host);
            });
        }
    }

    /// Returns when the cluster was last taken over from Mesos or handed back.
    pub(crate) fn switched_at(&self) -> statemachine::Time {
        self.scheduler.state().takeover.as_ref().map_or(statemachine::Time(0), |it| it.at)
    }

    /// Takes the scheduler out while it runs. Its unused stand-in observes and rejects nothing.
    pub(super) fn with_scheduler<R>(
        &mut self,
        turn: &mut Iteration<T>,
        run: impl FnOnce(&mut Scheduler, &mut dyn RecordingHost) -> R,
    ) -> R {
        let mut scheduler = std::mem::take(&mut self.scheduler);
        let result = run(&mut scheduler, &mut IterationHost { core: self, turn });
        self.scheduler = scheduler;
        result
    }
}

/// Removes the messages to the scheduler, which reads the state instead. An update of a completed or unknown task is
/// not in the state, so it is acknowledged here; its agent would otherwise retry it forever.
pub(super) fn absorb(state: &State, command: &Command, effects: &mut Vec<Effect>) {
    let mut acknowledgement = None;
    effects.retain(|effect| {
        let Effect::Framework { session: SESSION, message, .. } = effect else { return true };
        if let (Command::Update(update), FrameworkMessage::Updated(_)) = (command, message) {
            acknowledgement = acknowledge_untracked(state, update);
        }
        false
    });
    effects.extend(acknowledgement);
}

/// Asks an agent that has just registered to repeat the updates that a restore may have lost.
pub(super) fn request_repeats(
    (state, scheduler): (&State, &Scheduler),
    (command, reply): (&Command, &Reply),
    effects: &mut Vec<Effect>,
) {
    let (Command::AdmitAgent(admit), Reply::Registered(to)) = (command, reply) else { return };
    for (framework, tasks) in scheduler.doubtful_tasks(state, &admit.register.tasks) {
        let directive = Directive::Reconcile { framework, tasks };
        effects.push(Effect::Agent { to: *to, session: admit.register.session, directive });
    }
}

fn acknowledge_untracked(state: &State, update: &Update) -> Option<Effect> {
    let (framework, task) = (update.framework.clone(), update.task.clone());
    let key = TaskKey { framework: state.framework_by_wire_id(&framework)?.id, task: task.clone() };
    if state.tasks.get(&key).is_some_and(|it| it.agent == update.agent)
        || journal::runtime::planted("UntrackedUpdateIgnored")
    {
        return None;
    }
    let directive = Directive::Acknowledge { framework, task, update: update.status.update? };
    Some(Effect::Agent { to: update.agent, session: update.session, directive })
}

impl<T> RecordingHost for IterationHost<'_, T> {
    fn begin(&mut self, cause: &str, Caller { principal, origin, reason, .. }: Caller) {
        self.turn.reason = reason;
        self.turn.author.clone_from(&principal);
        self.turn.scheduled.begin(Record {
            cause: cause.into(),
            principal,
            origin,
            events: Vec::new(),
        });
    }
}

impl<T> Host for IterationHost<'_, T> {
    fn view(&self) -> View<'_> {
        View {
            cluster: &self.core.state,
            settings: &self.core.settings,
            now: self.turn.now,
            wire: &self.core.wire,
        }
    }

    fn random(&mut self) -> u64 {
        self.turn.draws += 1;
        let hash =
            blake3::hash(&[self.turn.seed.to_le_bytes(), self.turn.draws.to_le_bytes()].concat());
        u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
    }

    fn call(&mut self, command: Command) -> Result<(Reply, Vec<Event>), Rejection> {
        let recorded = self.turn.records.len();
        // The scheduler names the agents to allocate, so its REVIVE does not start a full cycle.
        let is_targeted = matches!(command, Command::Revive(_)) && self.core.delegation.is_none();
        let earlier = is_targeted.then(|| self.core.demand.suspend());
        self.core.decide(self.turn, &command, Caller::default(), None);
        if let Some(earlier) = earlier {
            self.core.demand.resume(earlier);
        }
        let reply = self.turn.decided.last().map_or(Ok(Reply::Done), |it| it.outcome.clone())?;
        Ok((reply, self.turn.records.get(recorded).map_or_default(|it| it.events.clone())))
    }

    fn call_for(
        &mut self,
        command: Command,
        Requester { principal, reason }: Requester,
    ) -> Result<(Reply, Vec<Event>), Rejection> {
        let recorded = self.turn.records.len();
        self.core.decide(self.turn, &command, Caller { principal, ..Caller::default() }, None);
        let reply = self.turn.decided.last().map_or(Ok(Reply::Done), |it| it.outcome.clone())?;
        let Some(record) = self.turn.records.get(recorded) else { return Ok((reply, Vec::new())) };
        self.turn.reasons.extend(reason.map(|reason| (recorded, reason)));
        Ok((reply, record.events.clone()))
    }

    fn reason(&self) -> Option<Arc<str>> {
        self.turn.reason.clone()
    }

    fn author(&self) -> Option<&statemachine::Principal> {
        self.turn.author.as_ref()
    }

    fn record(&mut self, event: &SchedulerEvent) {
        self.turn.scheduled.push(event);
    }

    fn allocate(&mut self, agents: Vec<AgentId>, exclusions: Exclusions) {
        if self.core.delegation.is_none() {
            self.core.step_exclusions = Some(exclusions);
            self.core.decide(self.turn, &Allocate::of(agents).into(), Caller::default(), None);
            self.core.step_exclusions = None;
        }
    }

    fn propose(&mut self, proposed: ProposeOffers, exclusions: Exclusions) {
        self.core.step_exclusions = Some(exclusions);
        self.core.decide(self.turn, &proposed.into(), Caller::default(), None);
        self.core.step_exclusions = None;
    }

    fn order(&mut self, agent: AgentId, order: task_orders::Order) {
        let session = self.core.state.agents.get(&agent).and_then(|known| known.session());
        let order = session.map(|session| (session, Box::new(order)));
        self.turn.decided.push(Decided { order, ..Decided::reply(None, Ok(Reply::Done)) });
    }

    fn request_allocation(&mut self) {
        self.core.demand.add_all();
    }

    fn is_full(&self) -> bool {
        self.turn.is_full()
    }
}

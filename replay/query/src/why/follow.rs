//! Collects the events of a task and of its agent, executor and framework from the launch on.

use std::sync::Arc;

use history::class::Class;
use history::describer;
use history::moment;
use history::names::Names;
use scheduler_core::model::{Eviction, PREEMPTED};
use statemachine::agent::{Resolution, Spared};
use statemachine::task::Task;
use statemachine::{
    AgentId, Batch, Event, ExecutorKey, FrameworkId, Record, Source, State, Status, TaskId,
    TaskKey, TaskState, Time,
};

use super::before::Observer;
use super::ending::Ending;
use super::find::Launch;
use super::motive::{Motive, choice};
use super::recall::tasks;
use super::{Step, duration_text, message_suffix, since};

const KILL_REQUESTED: &str = "its framework requested a kill";
/// The kill of an evicted task is recorded like one that its framework requests.
const KILL_FOR_EVICTION: &str = "the master requested a kill to preempt it";

/// Builds the history of one task.
#[derive(Debug)]
pub(super) struct Follower<'a> {
    key: TaskKey,
    launch: &'a Launch,
    pub(super) steps: Vec<Step>,
    /// The time of the previous step.
    before: Option<Time>,
    /// The other tasks of the task group.
    siblings: Vec<TaskId>,
    is_evicted: bool,
    /// Whether a drain waits for its framework's consent.
    is_spared: bool,
    motive: Motive,
    ending: Ending,
}

/// The context of an event in the journal.
#[derive(Clone, Copy)]
struct EventContext<'a> {
    index: u64,
    at: Time,
    names: &'a Names,
    by_operator: bool,
    by_election: bool,
}

impl<'a> Follower<'a> {
    pub(super) fn new(key: TaskKey, launch: &'a Launch) -> Self {
        let (steps, siblings) = (Vec::new(), Vec::new());
        Self {
            key,
            launch,
            steps,
            before: None,
            siblings,
            is_evicted: false,
            is_spared: false,
            motive: Motive::default(),
            ending: Ending::new(launch.executor.is_none()),
        }
    }

    /// Adds the accepted offers as the first steps. `state` must precede the launch.
    pub(super) fn begin(
        &mut self,
        observer: &Observer,
        state: &State,
        batch: &Batch,
        names: &Names,
    ) {
        let is_launch = |event: &Event| self.is_launch(event);
        let record = batch.records.iter().find(|record| record.events.iter().any(is_launch));
        let events = record.into_iter().flat_map(|record| &record.events);
        let accepted = events.filter_map(|event| {
            if let Event::OffersAccepted(event) = event { Some(&event.offers) } else { None }
        });
        for id in accepted.flatten() {
            let Some(offer) = state.offers.get(id) else { continue };
            let what =
                format!("its framework received offer {}: {}", names.offer(*id), offer.resources);
            if let Some((index, at)) = observer.made.get(id) {
                self.step(Some(*index), *at, None, what);
            }
        }
    }

    /// Starts from a snapshot's copy of a task whose launch was pruned. `killed` is the entry of its kill request, if
    /// retained, and `eviction` is the latest one of a task with its id.
    pub(super) fn recall(
        &mut self,
        task: &Task,
        killed: Option<u64>,
        eviction: Option<&Eviction>,
        names: &Names,
    ) {
        self.is_evicted = eviction.is_some_and(|it| task.launched_at <= it.at);
        self.ending.recall(task.launched_at);
        let what = format!("it was launched on {}", names.agent(task.agent));
        self.recalled(None, task.launched_at, what);
        self.add_stored_statuses(task, 0, killed);
    }

    /// Crosses a gap, taking the task's outcome from the state after the gap if possible.
    pub(super) fn cross_gap(&mut self, gap: (u64, u64), state: Option<&State>) {
        if self.is_complete() {
            return;
        }
        let known = state.map_or_default(|state| tasks(state, &self.key.task));
        // The task id may have been reused during the gap.
        let is_same_task =
            |task: &&Arc<Task>| task.key == self.key && self.ending.is_of(task.launched_at);
        let Some(task) = known.into_iter().find(is_same_task) else {
            self.ending.note_gap(gap, state.is_some());
            return;
        };
        let last_seen = self.ending.state();
        let last_seen = task.statuses.iter().rposition(|status| Some(status.state) == last_seen);
        if task.state.is_terminal() {
            self.ending.recall(task.launched_at);
        }
        self.add_stored_statuses(task, last_seen.map_or(0, |at| at + 1), None);
    }

    /// Adds steps for a task's stored statuses, starting at position `from`.
    fn add_stored_statuses(&mut self, task: &Task, from: usize, killed: Option<u64>) {
        self.is_evicted |= task.statuses.iter().any(|it| it.reason == Some(PREEMPTED));
        let requester = self.kill_requester();
        let kill = task.kill.as_ref().filter(|_| !self.ending.is_kill_requested());
        let mut kill = kill.map(|kill| kill.at);
        for status in task.statuses.iter().skip(from) {
            if let Some(at) = kill.take_if(|at| *at <= status.at) {
                self.recalled(killed, at, requester.into());
            }
            self.ending.note(status.at, status);
            self.recalled(None, status.at, update(status, status.at));
        }
        if let Some(at) = kill {
            self.recalled(killed, at, requester.into());
        }
        if task.kill.is_some() {
            self.ending.note_kill_request(killed, requester);
        }
        if task.completed_at.is_some() {
            self.ending.acknowledge();
        }
    }

    fn is_launch(&self, event: &Event) -> bool {
        let TaskKey { framework, task } = &self.key;
        if let Event::TaskRefused(event) = event {
            return event.framework == *framework && event.task == *task;
        }
        Class::of(event)
            .launch()
            .is_some_and(|it| it.framework == *framework && it.resources_of(task).is_some())
    }

    fn is_executor(&self, key: &ExecutorKey) -> bool {
        Some(&key.executor) == self.launch.executor.as_ref()
            && key.framework == self.key.framework
            && Some(key.agent) == self.launch.agent
    }

    fn is_sibling(&self, key: &TaskKey) -> bool {
        key.framework == self.key.framework && self.siblings.contains(&key.task)
    }

    fn kill_requester(&self) -> &'static str {
        if self.is_evicted { KILL_FOR_EVICTION } else { KILL_REQUESTED }
    }

    /// Returns the explanation of the task's eviction, if the scheduler's records have it.
    fn eviction(&self, scheduled: &[scheduler_core::Record]) -> Option<String> {
        scheduled.iter().flat_map(|record| &record.events).find_map(|event| {
            let scheduler_core::Event::TasksPreempted { eviction } = event else { return None };
            eviction.victims.iter().find(|it| it.task == self.key).map(|it| eviction.explain(it))
        })
    }

    pub(super) fn follow(
        &mut self,
        index: u64,
        batch: &Batch,
        scheduled: &[scheduler_core::Record],
        names: &Names,
    ) {
        self.motive.follow(&self.key.task, scheduled);
        // An eviction precedes the kill that it causes, although the entry stores it afterwards.
        let mut eviction = self.eviction(scheduled);
        self.is_evicted |= eviction.is_some();
        for record in &batch.records {
            let context = EventContext {
                index,
                at: batch.at,
                names,
                by_operator: record.origin.is_some(),
                by_election: record.cause == "Lead",
            };
            for event in &record.events {
                let is_kill = matches!(event, Event::TaskKillRequested(it) if it.key == self.key);
                if let Some(what) = eviction.take_if(|_| is_kill) {
                    self.step(Some(index), batch.at, None, what);
                }
                let what = if self.ending.is_complete() { None } else { self.what(event, context) };
                if let Some(what) = what {
                    self.step(Some(index), batch.at, Some(record), what);
                    if self.is_launch(event)
                        && let Some(reasons) = choice(&self.key.task, scheduled)
                    {
                        self.step(
                            Some(index),
                            batch.at,
                            None,
                            format!("its host was chosen because {reasons}"),
                        );
                    }
                }
            }
        }
        if let Some(what) = eviction {
            self.step(Some(index), batch.at, None, what);
        }
    }

    /// Returns whether the task can have no further events.
    pub(super) fn is_complete(&self) -> bool {
        self.ending.is_complete()
    }

    /// Describes the outcome. `now` is the time of the newest entry read.
    pub(super) fn ending(&self, now: Time) -> String {
        self.ending.words(now)
    }

    fn recalled(&mut self, index: Option<u64>, at: Time, what: String) {
        self.step(index, at, None, what);
    }

    fn step(&mut self, index: Option<u64>, at: Time, record: Option<&Record>, what: String) {
        self.steps.push(Step {
            index,
            time: moment::text(at),
            after_ms: self.before.map(|before| at.since_ms(before)),
            what,
            principal: record.and_then(|it| it.principal.as_ref()).map(ToString::to_string),
            origin: record.and_then(|it| it.origin.as_ref()).map(ToString::to_string),
        });
        self.before = Some(at);
    }

    fn what(&mut self, event: &Event, context: EventContext<'_>) -> Option<String> {
        if self.is_launch(event) {
            return Some(self.launched(event, context));
        }
        self.of_task(event, context)
            .or_else(|| of_agent(event, self.launch.agent?, context))
            .or_else(|| self.of_framework(event, self.key.framework, context))
    }

    fn launched(&mut self, event: &Event, context: EventContext<'_>) -> String {
        self.ending.begin(context.at);
        if let Event::TaskAdopted(event) = event {
            if let Some(status) = &event.task.status {
                self.ending.note(context.at, status);
            }
            let (agent, state) =
                (context.names.agent(event.agent), describer::state(event.task.state()));
            return format!(
                "adopted as {state} from agent {agent}, which was ahead of the journal"
            );
        }
        if let Event::TaskRefused(event) = event {
            self.ending.note(context.at, &event.status);
            return "its framework accepted the offer; the master rejected the task".into();
        }
        if let Event::GroupLaunched(event) = event {
            let ids = event.tasks.iter().map(|task| &task.id);
            self.siblings = ids.filter(|id| **id != self.key.task).cloned().collect();
        }
        let agent = self.launch.agent.map_or_default(|id| context.names.agent(id));
        let first = matches!(event, Event::TaskLaunched(it) if it.new_executor.is_some())
            || matches!(event, Event::GroupLaunched(it) if it.new_executor.is_some());
        let executor = self.launch.executor.as_ref().map(|executor| {
            let starts = if first { "newly started" } else { "already running" };
            format!(", for executor {executor}, {starts}")
        });
        format!(
            "its framework accepted the offer; launched on {agent}{}",
            executor.unwrap_or_default()
        )
    }

    fn of_task(&mut self, event: &Event, context: EventContext<'_>) -> Option<String> {
        match event {
            Event::TaskUpdated(event) if event.key == self.key => {
                self.ending.note(context.at, &event.status);
                Some(update(&event.status, context.at))
            }
            Event::TaskUpdated(event) if self.is_sibling(&event.key) => {
                // Any other state does not affect the rest of the group.
                let fatal = [(TaskState::Failed, "failed"), (TaskState::Killed, "was killed")];
                let (_, how) = fatal.into_iter().find(|it| it.0 == event.status.state)?;
                let what = format!("{} of its group {how}", event.key.task);
                self.ending.note_group_failure(context.index, event.status.at, &what);
                Some(what + &message_suffix(&event.status))
            }
            Event::TaskAcknowledged(event) if event.key == self.key => {
                let state = self.ending.acknowledge();
                Some(format!("its framework acknowledged {}", describer::state(state)))
            }
            Event::TaskKillRequested(event) if event.key == self.key => {
                let cause = if context.by_operator {
                    "an operator requested a kill"
                } else {
                    self.motive
                        .text
                        .as_deref()
                        .filter(|_| !self.is_evicted)
                        .unwrap_or(self.kill_requester())
                };
                self.ending.note_kill_request(Some(context.index), cause);
                Some(cause.into())
            }
            Event::ExecutorShutdownRequested(event) if self.is_executor(&event.key) => {
                self.ending
                    .note_kill_request(Some(context.index), "its framework shut its executor down");
                Some("its framework requested an executor shutdown".into())
            }
            Event::ExecutorEnded(event) if self.is_executor(&event.key) => {
                Some(format!("its executor exited with wait status {}", event.status))
            }
            _ => self.of_drain(event, context.index),
        }
    }

    fn of_drain(&mut self, event: &Event, index: u64) -> Option<String> {
        let (agent, framework) = (self.launch.agent?, self.key.framework);
        let words = match event {
            Event::DrainConsentRequested(it) if it.agent == agent => {
                self.is_spared = it.frameworks.contains(&framework);
                return None;
            }
            Event::AgentReactivated(it) if it.id == agent => {
                self.is_spared = false;
                return None;
            }
            Event::AgentDraining(it) if it.id == agent && self.is_spared => {
                return Some("its agent is being drained, and its framework is asked first".into());
            }
            Event::AgentDraining(it) if it.id == agent => "its agent is being drained",
            Event::DrainConsentResolved(it) if (it.agent, it.framework) == (agent, framework) => {
                self.is_spared = false;
                match it.resolution {
                    Resolution::Accepted => "its framework accepted the drain",
                    Resolution::Unanswered => "its framework did not respond to the drain in time",
                    Resolution::Overridden => "the drain proceeds without its framework's consent",
                    Resolution::Vacated => return None,
                }
            }
            _ => return None,
        };
        self.ending.note_kill_request(Some(index), "its agent was drained");
        Some(words.into())
    }

    fn of_framework(
        &mut self,
        event: &Event,
        id: FrameworkId,
        context: EventContext<'_>,
    ) -> Option<String> {
        match event {
            Event::LeaderElected(event) => {
                Some(format!("master {} became leader, in term {}", event.leader, event.term))
            }
            Event::FrameworkResubscribed(event) if event.id == id => {
                Some("its framework resubscribed".into())
            }
            Event::FrameworkDisconnected(event) if event.id == id => {
                let left = left(event.until, context.at);
                Some(format!("its framework disconnected{left}"))
            }
            Event::FrameworkRemoved(event) if event.id == id => {
                self.ending.remove(context.index, context.at);
                Some("its framework was removed, which kills its tasks".into())
            }
            _ => None,
        }
    }
}

fn of_agent(event: &Event, agent: AgentId, context: EventContext<'_>) -> Option<String> {
    let words = match event {
        Event::AgentDisconnected(event) if event.id == agent => {
            let left = left(event.until, context.at);
            let verb = if context.by_election { "is still disconnected" } else { "disconnected" };
            return Some(format!("its agent {verb}{left}"));
        }
        Event::AgentReregistered(event) if event.id == agent => "its agent reregistered",
        Event::AgentAdopted(event) if event.id == agent => "its agent was adopted",
        Event::AgentUnreachable(event) if event.id == agent => "its agent was marked unreachable",
        Event::AgentUnregistered(event) if event.id == agent => "its agent unregistered",
        Event::AgentGone(event) if event.id == agent => "its agent was marked gone",
        Event::AgentDeactivated(event) if event.id == agent => "its agent was deactivated",
        Event::AgentReactivated(event) if event.id == agent => "its agent was reactivated",
        Event::AgentDrained(event) if event.id == agent => "its agent is drained",
        Event::AgentsSpared(event) if event.agents.contains(&agent) => match event.why {
            Spared::Recovery => {
                "removal of its agent is deferred by --recovery-agent-removal-limit"
            }
            Spared::Rate => "removal of its agent is deferred by --agent-removal-rate-limit",
        },
        _ => return None,
    };
    Some(words.into())
}

/// Describes the time left to reconnect, or returns an empty string if it has expired.
fn left(until: Time, now: Time) -> String {
    if until <= now {
        return String::new();
    }
    format!("; it has {} to reconnect", since(until, now))
}

/// Formats an update as `TASK_RUNNING from its executor (REASON_X): message`.
fn update(status: &Status, at: Time) -> String {
    let source = match status.source {
        Source::Master => "the master",
        Source::Agent => "its agent",
        Source::Executor => "its executor",
    };
    let reason = status.reason.and_then(describer::reason).map(|reason| format!(" ({reason})"));
    let late = at.since_ms(status.at);
    let late = (late >= LATE_MS).then(|| format!("; generated {} earlier", duration_text(late)));
    let [reason, late] = [reason, late].map(Option::unwrap_or_default);
    let message = message_suffix(status);
    format!("{} from {source}{reason}{message}{late}", describer::state(status.state))
}

/// The delay of an update is reported from this duration on.
const LATE_MS: u64 = 1000;

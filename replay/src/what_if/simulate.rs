//! Discrete-event simulation of the recorded workload. The real state machine makes the decisions;
//! external events occur as recorded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use statemachine::allocator::Exclusions;
use statemachine::cluster::Weigh;
use statemachine::framework::{RolesRevived, RolesSuppressed};
use statemachine::offer::OffersRescinded;
use statemachine::quota::{Before, SetQuotas};
use statemachine::task::TaskUpdated;
use statemachine::{
    AgentId, Command, Context, Decision, Event, FrameworkId, LeaderSettings, Reason, Rejection,
    Role, State, Status, TaskKey, TaskState, Time, apply,
};

use super::client::{respond, task_id};
use super::fleet::Fleet;
use super::record::Workload;
use super::workloads::Engine;
use super::{Changes, Policy, Run, Totals, WhatIfError};

/// A queue that the recorded cluster emptied is followed for at most this many further periods.
const OVERTIME_PERIODS: u64 = 20;

/// Returns the simulation at its end.
pub(super) fn simulate<'a>(
    state: State,
    record: &'a Workload,
    changes: &Changes,
    fleet: &Fleet,
    settings: LeaderSettings,
    policy: Policy<'_>,
) -> Result<Simulation<'a>, WhatIfError> {
    let mut simulation = Simulation::new(state, record, settings);
    simulation.prepare(changes, fleet).map_err(WhatIfError::Refused)?;
    let periods = if record.script.ledger.has_queue(record.to) { 0 } else { OVERTIME_PERIODS };
    let end = record.to.after_ms(record.to.since_ms(record.from).saturating_mul(periods));
    while let Some((at, due)) = simulation.queue.pop_first() {
        let is_draining =
            |engine: &Engine<'_>| engine.expects_ends() && engine.ledger.has_queue(record.to);
        if at > end || at > record.to && !simulation.engine.as_ref().is_some_and(is_draining) {
            break;
        }
        simulation.now = at;
        for scheduled in due {
            simulation.handle(scheduled);
        }
        simulation.serve(policy).map_err(WhatIfError::Policy)?;
        simulation.totals.note(at, &simulation.state);
        if let Some(wake) =
            simulation.engine.as_ref().and_then(|engine| engine.next_wake(&simulation.state, at))
        {
            simulation.queue.entry(wake).or_default();
        }
    }
    Ok(simulation)
}

/// An event in the simulation's queue.
#[derive(Clone, Copy, Debug)]
enum ScheduledEvent {
    /// A recorded external event, by position.
    Event(usize),
    /// A run becomes pending.
    Pending(usize),
    /// A run has reached its recorded duration.
    Finished(usize),
    /// An agent becomes unhealthy or claimed, or that ends.
    ExclusionsChange,
}

pub(super) struct Simulation<'a> {
    pub(super) state: State,
    pub(super) settings: Arc<LeaderSettings>,
    pub(super) now: Time,
    pub(super) record: &'a Workload,
    pub(super) runs: Vec<Run>,
    pub(super) totals: Totals,
    queue: BTreeMap<Time, Vec<ScheduledEvent>>,
    /// Each run's start time and its remaining duration from then.
    spans: Vec<(Time, Option<u64>)>,
    pub(super) waiting: BTreeMap<(FrameworkId, Role), VecDeque<usize>>,
    /// The active runs.
    pub(super) running: BTreeMap<TaskKey, usize>,
    pub(super) gone: Vec<AgentId>,
    /// Roles with an overridden weight or quota, which recorded updates do not change.
    pub(super) fixed: Vec<Role>,
    exclusions: Exclusions,
    decisions: u64,
    /// The built-in scheduler, if the period has services or jobs.
    pub(super) engine: Option<Engine<'a>>,
    /// Whether an allocator module runs the cycles.
    pub(super) is_delegated: bool,
}

impl<'a> Simulation<'a> {
    fn new(state: State, record: &'a Workload, settings: LeaderSettings) -> Self {
        let fresh = |run: &Run| {
            let runs = run.known.is_some() && run.started() == Some(record.from);
            let held = if runs { vec![(record.from, None)] } else { Vec::new() };
            Run { held, ..run.clone() }
        };
        let span = |run: &Run| {
            let began = run.started().unwrap_or_default().max(record.from);
            (began, run.ended().map(|ended| ended.since_ms(began)))
        };
        let mut simulation = Self {
            now: record.from,
            spans: record.runs.iter().map(span).collect(),
            settings: Arc::new(settings),
            runs: record.runs.iter().map(fresh).collect(),
            totals: Totals::default(),
            queue: BTreeMap::new(),
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            gone: Vec::new(),
            fixed: Vec::new(),
            exclusions: Exclusions::default(),
            decisions: 0,
            engine: None,
            is_delegated: false,
            state,
            record,
        };
        if simulation.start_engine().is_some() {
            simulation
                .queue
                .extend(record.script.times().chain([record.from]).map(|at| (at, Vec::new())));
        }
        for (position, (at, _)) in record.events.iter().enumerate() {
            simulation.schedule(*at, ScheduledEvent::Event(position));
        }
        let bounds =
            record.exclusions.iter().flat_map(|it| [it.from.or(Some(record.from)), it.until]);
        for at in bounds.flatten().collect::<BTreeSet<_>>() {
            simulation.schedule(at, ScheduledEvent::ExclusionsChange);
        }
        for (position, run) in record.runs.iter().enumerate() {
            match &run.known {
                None => simulation.schedule(run.wanted, ScheduledEvent::Pending(position)),
                // The run's agent was unreachable and never resumed it.
                Some(_) if run.held.is_empty() => {}
                Some(key) => {
                    simulation.running.insert(key.clone(), position);
                    if let Some(ended) = run.ended() {
                        simulation.schedule(ended, ScheduledEvent::Finished(position));
                    }
                }
            }
        }
        simulation
    }

    fn schedule(&mut self, at: Time, scheduled: ScheduledEvent) {
        self.queue.entry(at).or_default().push(scheduled);
    }

    /// Rescinds all offers, suppresses all roles, and applies the changes.
    fn prepare(
        &mut self,
        changes: &Changes,
        Fleet { gone, added, .. }: &Fleet,
    ) -> Result<(), Rejection> {
        let offers: Vec<_> = self.state.offers.keys().copied().collect();
        self.apply_event(OffersRescinded { offers });
        let frameworks: Vec<_> = self.state.frameworks.values().cloned().collect();
        for framework in frameworks {
            let roles = framework.description.roles.to_vec();
            self.apply_event(RolesSuppressed { framework: framework.id, roles });
        }
        self.gone.clone_from(gone);
        for agent in gone {
            self.remove_agent(*agent);
        }
        if let Some(engine) = &mut self.engine {
            engine.added = added.iter().map(|registration| registration.id).collect();
        }
        for registration in added {
            self.apply_event(registration.clone());
        }
        let weight = |(role, weight): &(String, f64)| {
            (Role::from(role.as_str()), ((weight * 1000.0).round() as u64).max(1))
        };
        let weights: Vec<_> = changes.weights.iter().map(weight).collect();
        let quotas =
            changes.quotas(|role| self.state.quotas.get(role).cloned().unwrap_or_default());
        self.fixed =
            weights.iter().map(|it| &it.0).chain(quotas.iter().map(|it| &it.0)).cloned().collect();
        self.decide(&Weigh { weights }.into())?;
        self.decide(&SetQuotas { quotas, force: true, before: Before::Any }.into())?;
        self.totals.note(self.now, &self.state);
        Ok(())
    }

    /// Removes an agent. Its runs become pending for their remaining duration.
    fn remove_agent(&mut self, agent: AgentId) {
        self.evacuate(agent);
        let tasks = self.state.agents.get(&agent).map_or_default(|it| it.tasks.clone());
        for key in tasks {
            if let Some(run) = self.stop(&key) {
                self.runs[run].held.clear();
                self.runs[run].known = None;
                self.requeue(run);
            }
        }
        self.apply_event(statemachine::agent::AgentUnregistered { id: agent, replaced: false });
    }

    /// Finishes a task and returns its run.
    pub(super) fn stop(&mut self, key: &TaskKey) -> Option<usize> {
        self.set_task_state(key, TaskState::Finished);
        let run = self.running.remove(key)?;
        self.runs[run].release(self.now);
        Some(run)
    }

    /// Makes a stopped run pending again, for its remaining duration.
    pub(super) fn requeue(&mut self, run: usize) {
        let (began, left) = &mut self.spans[run];
        *left = left.map(|ms| ms.saturating_sub(self.now.since_ms(*began)));
        self.schedule(self.now, ScheduledEvent::Pending(run));
    }

    pub(super) fn apply_event(&mut self, event: impl Into<Event>) {
        let event = event.into();
        apply(&mut self.state, self.now, &event, &mut Vec::new());
        self.observe(&[event]);
    }

    fn decide(&mut self, command: &Command) -> Result<Decision, Rejection> {
        self.decisions += 1;
        let settings = self.settings.clone();
        let context = Context { now: self.now, seed: self.decisions, principal: None, settings };
        if let Some(engine) = &self.engine {
            self.exclusions = engine.scheduler.state().exclusions();
        }
        let cycle = self.exclusions.decide(&mut self.state, &context, command);
        let decide =
            || self.settings.decide(&mut self.state, self.now, context.seed, None, command);
        let decision = cycle.map_or_else(decide, Ok)?;
        self.observe(&decision.events);
        Ok(decision)
    }

    fn handle(&mut self, scheduled: ScheduledEvent) {
        match scheduled {
            ScheduledEvent::Event(position) => {
                let record = self.record;
                self.take(&record.events[position].1);
            }
            ScheduledEvent::ExclusionsChange => {
                let now = self.now;
                let current = self.record.exclusions.iter().filter(|it| {
                    it.from.is_none_or(|at| at <= now) && it.until.is_none_or(|at| now < at)
                });
                self.exclusions = current.map(|it| (it.agent, it.exclusion.clone())).collect();
            }
            ScheduledEvent::Pending(position) => {
                let Run { framework, role, .. } = &self.runs[position];
                let (framework, role) = (*framework, role.clone());
                self.waiting.entry((framework, role.clone())).or_default().push_back(position);
                self.apply_event(RolesRevived { framework, roles: vec![role] });
            }
            ScheduledEvent::Finished(position) => {
                let (key, (began, lasts)) = (self.key(position), self.spans[position]);
                // The run may have been restarted since.
                let has_finished = lasts.is_some_and(|ms| began.after_ms(ms) <= self.now);
                if has_finished {
                    self.stop(&key);
                }
            }
        }
    }

    fn key(&self, position: usize) -> TaskKey {
        let run = &self.runs[position];
        let new = || TaskKey { framework: run.framework, task: task_id(position) };
        run.known.clone().unwrap_or_else(new)
    }

    pub(super) fn set_task_state(&mut self, key: &TaskKey, state: TaskState) {
        let status = Arc::new(Status::by_master(state, Reason::RECONCILIATION, "", self.now));
        self.apply_event(TaskUpdated { key: key.clone(), status, latest: state });
    }

    /// Runs allocation cycles until no offer is made or every framework has declined.
    fn serve(&mut self, policy: Policy<'_>) -> Result<(), String> {
        let mut idle_cycles = 0;
        self.advance_engine();
        while idle_cycles <= self.waiting.len()
            && (!self.waiting.is_empty() || self.engine_wants_offers())
        {
            idle_cycles += 1;
            let cycle = policy(&self.state, self.now)?;
            // An allocation command is never rejected.
            let _ = self.decide(&cycle);
            self.is_delegated = !matches!(cycle, Command::Allocate(_));
            let had_offers = !self.state.offers.is_empty();
            if self.advance_engine() {
                idle_cycles = 0;
            }
            let mut offers: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for offer in self
                .state
                .offers
                .values()
                .filter(|offer| !self.record.script.frameworks.contains(&offer.framework))
            {
                let client = (offer.framework, offer.role.clone());
                offers.entry(client).or_default().push(offer.clone());
            }
            if offers.is_empty() && !had_offers {
                break;
            }
            for (client, offers) in offers {
                let waiting = self.waiting.get(&client).into_iter().flatten();
                let waiting = waiting.map(|position| (*position, &self.runs[*position]));
                let at_once = self.record.at_once.get(&client).copied().unwrap_or(1).max(1);
                for (command, launched) in respond(&offers, waiting, at_once) {
                    let _ = self.decide(&command);
                    let before = self.running.len();
                    self.start(&client, &launched);
                    idle_cycles = if self.running.len() > before { 0 } else { idle_cycles };
                }
            }
        }
        Ok(())
    }

    fn start(&mut self, client: &(FrameworkId, Role), launched: &[usize]) {
        for position in launched {
            let key = self.key(*position);
            if !self.state.tasks.contains_key(&key) {
                continue;
            }
            self.running.insert(key, *position);
            self.runs[*position].hold(self.now);
            self.spans[*position].0 = self.now;
            if let Some(lasts) = self.spans[*position].1 {
                self.schedule(self.now.after_ms(lasts), ScheduledEvent::Finished(*position));
            }
            if let Some(waiting) = self.waiting.get_mut(client) {
                waiting.retain(|it| it != position);
            }
        }
        if self.waiting.get(client).is_none_or(VecDeque::is_empty) {
            self.waiting.remove(client);
            let (framework, role) = client.clone();
            self.apply_event(RolesSuppressed { framework, roles: vec![role] });
        }
    }
}

//! Discrete-event simulation of the recorded workload. The real state machine makes the decisions;
//! external events occur as recorded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use statemachine::agent::{AgentRegistered, Description};
use statemachine::allocator::Exclusions;
use statemachine::cluster::Weigh;
use statemachine::framework::{RolesRevived, RolesSuppressed};
use statemachine::offer::OffersRescinded;
use statemachine::quota::{Amounts, Before, SetQuotas};
use statemachine::resources::{Resource, Resources, Value};
use statemachine::task::TaskUpdated;
use statemachine::{
    AgentId, Capabilities, Command, Context, Decision, Event, FrameworkId, Reason, Rejection, Role,
    Session, Settings, State, Status, TaskKey, TaskState, Time, apply, decide,
};

use super::client::{respond, task_id};
use super::record::Workload;
use super::{Changes, Policy, Run, Totals, WhatIfError};

/// Added agents are numbered from here, above any real agent.
const ADDED_FROM: u32 = u32::MAX / 2;

/// Returns the simulated runs and cluster totals.
pub(super) fn simulate(
    state: State,
    record: &Workload,
    changes: &Changes,
    gone: &[AgentId],
    settings: Settings,
    policy: Policy<'_>,
) -> Result<(Vec<Run>, Totals), WhatIfError> {
    let mut simulation = Simulation::new(state, record, settings);
    simulation.prepare(changes, gone).map_err(WhatIfError::Refused)?;
    while let Some((at, due)) = simulation.queue.pop_first() {
        if at > record.to {
            break;
        }
        simulation.now = at;
        for scheduled in due {
            simulation.handle(scheduled);
        }
        simulation.serve(policy).map_err(WhatIfError::Policy)?;
        simulation.note_total();
    }
    Ok((simulation.runs, simulation.totals))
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
    settings: Arc<Settings>,
    pub(super) now: Time,
    pub(super) record: &'a Workload,
    pub(super) runs: Vec<Run>,
    totals: Totals,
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
}

impl<'a> Simulation<'a> {
    fn new(state: State, record: &'a Workload, settings: Settings) -> Self {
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
            totals: Vec::new(),
            queue: BTreeMap::new(),
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            gone: Vec::new(),
            fixed: Vec::new(),
            exclusions: Exclusions::default(),
            decisions: 0,
            state,
            record,
        };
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
    fn prepare(&mut self, changes: &Changes, gone: &[AgentId]) -> Result<(), Rejection> {
        let offers: Vec<_> = self.state.offers.keys().copied().collect();
        self.apply_event(OffersRescinded { offers });
        let frameworks: Vec<_> = self.state.frameworks.values().cloned().collect();
        for framework in frameworks {
            let roles = framework.description.roles.to_vec();
            self.apply_event(RolesSuppressed { framework: framework.id, roles });
        }
        self.gone = gone.to_vec();
        for agent in gone {
            self.remove_agent(*agent);
        }
        for (number, amounts) in (ADDED_FROM..).zip(&changes.more_agents) {
            self.apply_event(added(AgentId(number), amounts));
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
        self.note_total();
        Ok(())
    }

    /// Removes an agent. Its runs become pending for their remaining duration.
    fn remove_agent(&mut self, agent: AgentId) {
        let tasks = self.state.agents.get(&agent).map(|it| it.tasks.clone()).unwrap_or_default();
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
        apply(&mut self.state, self.now, &event.into(), &mut Vec::new());
    }

    fn decide(&mut self, command: &Command) -> Result<Decision, Rejection> {
        self.decisions += 1;
        let settings = self.settings.clone();
        let context = Context { now: self.now, seed: self.decisions, principal: None, settings };
        let cycle = self.exclusions.decide(&mut self.state, &context, command);
        cycle.map_or_else(|| decide(&mut self.state, &context, command), Ok)
    }

    fn note_total(&mut self) {
        if self.totals.last().is_none_or(|(_, total)| *total != self.state.book.total) {
            self.totals.push((self.now, self.state.book.total.clone()));
        }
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
        while idle_cycles <= self.waiting.len() && !self.waiting.is_empty() {
            idle_cycles += 1;
            let cycle = policy(&self.state, self.now)?;
            // An allocation command is never rejected.
            let _ = self.decide(&cycle);
            let mut offers: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for offer in self.state.offers.values() {
                let client = (offer.framework, offer.role.clone());
                offers.entry(client).or_default().push(offer.clone());
            }
            if offers.is_empty() {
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

/// Builds the registration of an added agent.
fn added(id: AgentId, amounts: &Amounts) -> AgentRegistered {
    let resource = |(name, amount): (&_, &_)| Resource {
        name: Clone::clone(name),
        value: Value::Scalar(*amount),
        reservations: Arc::default(),
        disk: None,
        provider: None,
        shared: false,
        revocable: false,
    };
    let name: Arc<str> = format!("added-{}", id.0 - ADDED_FROM + 1).into();
    let description = Description {
        hostname: name.clone(),
        address: name,
        version: "".into(),
        capabilities: Capabilities::default(),
        resources: amounts.iter().map(resource).collect::<Resources>(),
        attributes: Vec::new(),
        domain: None,
        speaks_tls: false,
        tells_stops: false,
        payload: Bytes::default(),
    };
    AgentRegistered {
        id,
        description: Arc::new(description),
        session: Session(0),
        total: None,
        process: None,
    }
}

//! Discrete-event simulation of the recorded workload. The real state machine makes the decisions;
//! external events occur as recorded.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use statemachine::agent::{AgentRegistered, Description};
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

use super::client::{answers, task_id};
use super::record::Record;
use super::{Changes, Policy, Run, Totals, WhatIfError};

/// Agents that are added have numbers that no other reaches.
const ADDED_FROM: u32 = u32::MAX / 2;

/// Gives the runs as they would have been, and what all agents would have had.
pub(super) fn simulate(
    state: State,
    record: &Record,
    changes: &Changes,
    gone: &[AgentId],
    settings: Settings,
    policy: Policy<'_>,
) -> Result<(Vec<Run>, Totals), WhatIfError> {
    let mut simulation = Simulation::new(state, record, settings);
    simulation.prepare(changes, gone).map_err(WhatIfError::Refused)?;
    while let Some((at, happenings)) = simulation.agenda.pop_first() {
        if at > record.to {
            break;
        }
        simulation.now = at;
        for happening in happenings {
            simulation.happen(happening);
        }
        simulation.serve(policy).map_err(WhatIfError::Policy)?;
        simulation.note_total();
    }
    Ok((simulation.runs, simulation.totals))
}

/// What is to come.
#[derive(Clone, Copy, Debug)]
enum ScheduledEvent {
    /// A recorded event, by its place.
    Event(usize),
    /// A run is wanted.
    Wanted(usize),
    /// A run has run for as long as it did.
    Over(usize),
}

pub(super) struct Simulation<'a> {
    pub(super) state: State,
    settings: Arc<Settings>,
    pub(super) now: Time,
    pub(super) record: &'a Record,
    pub(super) runs: Vec<Run>,
    totals: Totals,
    agenda: BTreeMap<Time, Vec<ScheduledEvent>>,
    /// For each run since when it runs, and for how long from then on.
    spans: Vec<(Time, Option<u64>)>,
    pub(super) waiting: BTreeMap<(FrameworkId, Role), VecDeque<usize>>,
    /// Runs that have started and are not over.
    pub(super) running: BTreeMap<TaskKey, usize>,
    pub(super) gone: Vec<AgentId>,
    /// Roles whose weight or quota is said and does not change any more.
    pub(super) fixed: Vec<Role>,
    decisions: u64,
}

impl<'a> Simulation<'a> {
    fn new(state: State, record: &'a Record, settings: Settings) -> Self {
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
            agenda: BTreeMap::new(),
            waiting: BTreeMap::new(),
            running: BTreeMap::new(),
            gone: Vec::new(),
            fixed: Vec::new(),
            decisions: 0,
            state,
            record,
        };
        for (place, (at, _)) in record.events.iter().enumerate() {
            simulation.plan(*at, ScheduledEvent::Event(place));
        }
        for (place, run) in record.runs.iter().enumerate() {
            match &run.known {
                None => simulation.plan(run.wanted, ScheduledEvent::Wanted(place)),
                // its agent was unreachable and did not bring it back
                Some(_) if run.held.is_empty() => {}
                Some(key) => {
                    simulation.running.insert(key.clone(), place);
                    if let Some(ended) = run.ended() {
                        simulation.plan(ended, ScheduledEvent::Over(place));
                    }
                }
            }
        }
        simulation
    }

    fn plan(&mut self, at: Time, happening: ScheduledEvent) {
        self.agenda.entry(at).or_default().push(happening);
    }

    /// Frameworks hold and want nothing at first, and everything is as it is asked for.
    fn prepare(&mut self, changes: &Changes, gone: &[AgentId]) -> Result<(), Rejection> {
        let offers: Vec<_> = self.state.offers.keys().copied().collect();
        self.fold(OffersRescinded { offers });
        let frameworks: Vec<_> = self.state.frameworks.values().cloned().collect();
        for framework in frameworks {
            let roles = framework.description.roles.to_vec();
            self.fold(RolesSuppressed { framework: framework.id, roles });
        }
        self.gone = gone.to_vec();
        for agent in gone {
            self.move_away(*agent);
        }
        for (number, has) in (ADDED_FROM..).zip(&changes.more_agents) {
            self.fold(added(AgentId(number), has));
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

    /// An agent is not there. What ran on it is wanted elsewhere, for as long as it still ran.
    fn move_away(&mut self, agent: AgentId) {
        let tasks = self.state.agents.get(&agent).map(|it| it.tasks.clone()).unwrap_or_default();
        for key in tasks {
            if let Some(run) = self.stop(&key) {
                self.runs[run].held.clear();
                self.runs[run].known = None;
                self.want_rest(run);
            }
        }
        self.fold(statemachine::agent::AgentUnregistered { id: agent, replaced: false });
    }

    /// A task is over; gives its run.
    pub(super) fn stop(&mut self, key: &TaskKey) -> Option<usize> {
        self.turn(key, TaskState::Finished);
        let run = self.running.remove(key)?;
        self.runs[run].release(self.now);
        Some(run)
    }

    /// A run that was stopped is wanted again, for the rest of its time.
    pub(super) fn want_rest(&mut self, run: usize) {
        let (began, left) = &mut self.spans[run];
        *left = left.map(|ms| ms.saturating_sub(self.now.since_ms(*began)));
        self.plan(self.now, ScheduledEvent::Wanted(run));
    }

    pub(super) fn fold(&mut self, event: impl Into<Event>) {
        apply(&mut self.state, self.now, &event.into(), &mut Vec::new());
    }

    fn decide(&mut self, command: &Command) -> Result<Decision, Rejection> {
        self.decisions += 1;
        let settings = self.settings.clone();
        let context = Context { now: self.now, seed: self.decisions, principal: None, settings };
        decide(&mut self.state, &context, command)
    }

    fn note_total(&mut self) {
        if self.totals.last().is_none_or(|(_, total)| *total != self.state.book.total) {
            self.totals.push((self.now, self.state.book.total.clone()));
        }
    }

    fn happen(&mut self, happening: ScheduledEvent) {
        match happening {
            ScheduledEvent::Event(place) => {
                let record = self.record;
                self.take(&record.events[place].1);
            }
            ScheduledEvent::Wanted(place) => {
                let Run { framework, role, .. } = &self.runs[place];
                let (framework, role) = (*framework, role.clone());
                self.waiting.entry((framework, role.clone())).or_default().push_back(place);
                self.fold(RolesRevived { framework, roles: vec![role] });
            }
            ScheduledEvent::Over(place) => {
                let (key, (began, lasts)) = (self.key(place), self.spans[place]);
                // it may have begun anew meanwhile
                let is_over = lasts.is_some_and(|ms| began.after_ms(ms) <= self.now);
                if is_over {
                    self.stop(&key);
                }
            }
        }
    }

    fn key(&self, place: usize) -> TaskKey {
        let run = &self.runs[place];
        let new = || TaskKey { framework: run.framework, task: task_id(place) };
        run.known.clone().unwrap_or_else(new)
    }

    pub(super) fn turn(&mut self, key: &TaskKey, state: TaskState) {
        let status = Arc::new(Status::by_master(state, Reason::RECONCILIATION, "", self.now));
        self.fold(TaskUpdated { key: key.clone(), status, latest: state });
    }

    /// Offers what is free until nobody is offered anything more, or everybody has passed it over.
    fn serve(&mut self, policy: Policy<'_>) -> Result<(), String> {
        let mut in_vain = 0;
        while in_vain <= self.waiting.len() && !self.waiting.is_empty() {
            in_vain += 1;
            let cycle = policy(&self.state, self.now)?;
            // no flag and no state refuses this command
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
                let waiting = waiting.map(|place| (*place, &self.runs[*place]));
                let at_once = self.record.at_once.get(&client).copied().unwrap_or(1).max(1);
                for (command, launched) in answers(&offers, waiting, at_once) {
                    let _ = self.decide(&command);
                    let before = self.running.len();
                    self.start(&client, &launched);
                    in_vain = if self.running.len() > before { 0 } else { in_vain };
                }
            }
        }
        Ok(())
    }

    fn start(&mut self, client: &(FrameworkId, Role), launched: &[usize]) {
        for place in launched {
            let key = self.key(*place);
            if !self.state.tasks.contains_key(&key) {
                continue;
            }
            self.running.insert(key, *place);
            self.runs[*place].hold(self.now);
            self.spans[*place].0 = self.now;
            if let Some(lasts) = self.spans[*place].1 {
                self.plan(self.now.after_ms(lasts), ScheduledEvent::Over(*place));
            }
            if let Some(waiting) = self.waiting.get_mut(client) {
                waiting.retain(|it| it != place);
            }
        }
        if self.waiting.get(client).is_none_or(VecDeque::is_empty) {
            self.waiting.remove(client);
            let (framework, role) = client.clone();
            self.fold(RolesSuppressed { framework, roles: vec![role] });
        }
    }
}

/// An agent that never was.
fn added(id: AgentId, has: &Amounts) -> AgentRegistered {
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
        resources: has.iter().map(resource).collect::<Resources>(),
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

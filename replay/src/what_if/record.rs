//! Extracts a period's workload from the journal: task demand, run times and membership changes.

use std::collections::BTreeMap;

use history::decoded::Decoded;
use history::exclusions::{Period, periods};
use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::past::Past;
use journal::{Kind, ReadError};
use statemachine::resources::{Quantities, Resources};
use statemachine::{
    AgentId, Batch, Connection, Event, FrameworkId, OfferId, Role, State, TaskKey, TaskState, Time,
};

use super::demand::DemandEstimator;
use super::workloads::Script;
use super::{Run, Totals, WhatIfError};
use query::amounts;

/// The workload of a period.
#[derive(Debug)]
pub(super) struct Workload {
    pub(super) from: Time,
    pub(super) to: Time,
    /// The last entry.
    pub(super) last: u64,
    /// The runs that existed at the start, then those launched during the period, in order.
    pub(super) runs: Vec<Run>,
    /// The cluster's total resources over time.
    pub(super) totals: Totals,
    /// Framework, agent and operator changes, in order.
    pub(super) events: Vec<(Time, Event)>,
    /// The times during which agents were unhealthy or claimed.
    pub(super) exclusions: Vec<Period>,
    /// The largest number of runs that each framework launched on one offer.
    pub(super) at_once: BTreeMap<(FrameworkId, Role), usize>,
    /// The number of agent ids that were assigned by the end.
    pub(super) agents: u32,
    /// The services and jobs. Their tasks are not among `runs`.
    pub(super) script: Script,
}

/// Reads the workload from `start` or, if there is a gap, from the oldest state after it. Also returns the state used.
pub(super) fn read(
    journal: &Journal,
    mut start: Past,
    to: Moment,
) -> Result<(Past, Workload), WhatIfError> {
    journal.reached(to)?;
    let last = match to {
        Moment::Index(_) => journal.past(to)?.index,
        Moment::Time(_) | Moment::Now => journal.last().unwrap_or(0),
    };
    let until = if let Moment::Time(time) = to { time } else { Time(u64::MAX) };
    let mut reader = WorkloadReader::new(start.clone(), journal.scheduler_state(start.index)?);
    for decoded in journal.decoded(start.index + 1..=last).with_records() {
        let (Decoded { place, kind, batch }, records) = match decoded {
            Err(error @ JournalError::Read(ReadError::Gap { last, .. })) => {
                start = journal.past_behind(last)?;
                if start.state.cluster.now > until {
                    return Err(error.into());
                }
                reader = WorkloadReader::new(start.clone(), journal.scheduler_state(start.index)?);
                continue;
            }
            decoded => decoded?,
        };
        if place.index <= start.index {
            continue;
        }
        if kind == Kind::Normal {
            if batch.at > until {
                break;
            }
            reader.record.script.take(batch.at.max(reader.record.to), &records);
            reader.take(&batch);
        }
        reader.record.last = place.index;
    }
    reader.record.exclusions = periods(journal, start.index, reader.record.last)?;
    for task in start.state.tasks.values() {
        reader.record.script.ledger.note_resources(&task.key.task, &task.resources);
    }
    reader.record.script.finish(reader.record.to);
    reader.record.agents = reader.state.cluster.agents;
    // The period can begin before the first election, which names the cluster.
    start.state.cluster.id.clone_from(&reader.state.cluster.id);
    Ok((start, reader.record))
}

struct WorkloadReader {
    state: State,
    record: Workload,
    demand: DemandEstimator,
    /// The creation time of each outstanding offer, where known.
    made: BTreeMap<OfferId, Time>,
    /// The run of each task. `holding` counts each run's tasks that hold resources.
    runs: BTreeMap<TaskKey, usize>,
    holding: Vec<usize>,
}

impl WorkloadReader {
    fn new(start: Past, mut scheduler: scheduler_core::State) -> Self {
        let Past { index, state } = start;
        scheduler.framework.take_if(|id| !state.frameworks.contains_key(id));
        let (from, builtin) = (state.cluster.now, scheduler.framework);
        let mut totals = Totals::default();
        totals.note(from, &state);
        let (runs, events, at_once) = (Vec::new(), Vec::new(), BTreeMap::new());
        let record = Workload {
            from,
            to: from,
            last: index,
            runs,
            totals,
            events,
            exclusions: Vec::new(),
            at_once,
            agents: 0,
            script: Script::new(scheduler, from),
        };
        let mut reader = Self {
            record,
            demand: DemandEstimator::default(),
            made: BTreeMap::new(),
            runs: BTreeMap::new(),
            holding: Vec::new(),
            state: State::default(),
        };
        // Unreachable tasks are included, because they may come back.
        for task in state
            .tasks
            .values()
            .filter(|task| !task.state.is_terminal() && Some(task.key.framework) != builtin)
        {
            let client = (task.key.framework, &task.role);
            let started = task.holds().then_some(from);
            let keys = vec![task.key.clone()];
            reader.run(client, &task.resources, from, (started, task.agent, keys));
            if let Some(run) = reader.record.runs.last_mut() {
                run.known = Some(task.key.clone());
            }
        }
        for framework in state.frameworks.values() {
            reader.begin(framework.id, &framework.description.roles, from);
        }
        reader.state = state;
        reader
    }

    fn take(&mut self, batch: &Batch) {
        let at = batch.at.max(self.record.to);
        for record in &batch.records {
            let mut acceptance = Acceptance::default();
            for event in &record.events {
                self.read(event, at, &mut acceptance);
                self.note_offers(event, at);
                statemachine::apply(&mut self.state, at, event, &mut Vec::new());
            }
            let Some((framework, role, _)) = acceptance.of else { continue };
            // A framework that installs no filter is asking for the remainder again at once.
            if acceptance.has_filter {
                self.demand.decline(framework, &role, at, acceptance.rest);
            } else if acceptance.launched > 0 {
                self.demand.leave(framework, &role, acceptance.rest);
            }
            let at_once = self.record.at_once.entry((framework, role)).or_default();
            *at_once = acceptance.launched.max(*at_once);
        }
        self.record.totals.note(at, &self.state);
        self.record.to = at;
    }

    fn note_offers(&mut self, event: &Event, at: Time) {
        if let Event::OffersMade(event) = event {
            let ids = (self.state.cluster.offers..).map(OfferId);
            self.made.extend(ids.zip(&event.offers).map(|(id, _)| (id, at)));
        }
    }

    fn read(&mut self, event: &Event, at: Time, acceptance: &mut Acceptance) {
        match event {
            Event::OffersAccepted(event) => {
                for id in &event.offers {
                    let made = self.made.remove(id).unwrap_or_default();
                    let Some(offer) = self.state.offers.get(id) else { continue };
                    acceptance.rest.add_all(&Quantities::of(&offer.resources));
                    acceptance.of = Some((offer.framework, offer.role.clone(), made));
                }
            }
            Event::OffersFiltered(_) => acceptance.has_filter = true,
            Event::OffersDeclined(event) => {
                for offer in event.offers.iter().filter_map(|id| self.state.offers.get(id)) {
                    let left = Quantities::of(&offer.resources);
                    self.demand.decline(offer.framework, &offer.role, at, left);
                }
            }
            Event::TaskLaunched(event) => {
                self.record.script.ledger.note_resources(&event.key.task, &event.resources);
                let mut needs = event.resources.clone();
                event.new_executor.iter().for_each(|it| needs.add_all(&it.resources));
                let client = (event.key.framework, &event.role);
                self.launch(client, &needs, at, acceptance, (event.agent, vec![event.key.clone()]));
            }
            Event::GroupLaunched(event) => {
                let mut needs = Resources::default();
                event.tasks.iter().for_each(|it| needs.add_all(&it.resources));
                event.new_executor.iter().for_each(|it| needs.add_all(&it.resources));
                let framework = event.framework;
                let keys = event.tasks.iter().map(|it| TaskKey { framework, task: it.id.clone() });
                let tasks = (event.agent, keys.collect());
                self.launch((framework, &event.role), &needs, at, acceptance, tasks);
            }
            Event::AgentAdopted(event) => {
                event.superseded.iter().for_each(|key| self.set_holding(key, false, at));
            }
            Event::FrameworkAdopted(event) => self.read_other(&event.as_subscription().into(), at),
            Event::TaskAdopted(event) if !event.task.state().is_terminal() => {
                let (client, keys) =
                    ((event.key.framework, &event.task.role), vec![event.key.clone()]);
                self.run(client, &event.task.resources, at, (Some(at), event.agent, keys));
            }
            Event::TaskUpdated(event) => {
                let holds = !event.latest.is_terminal() && event.latest != TaskState::Unreachable;
                self.set_holding(&event.key, holds, at);
            }
            _ => self.read_other(event, at),
        }
    }

    /// Reads an event that is not about one task or its offers.
    fn read_other(&mut self, event: &Event, at: Time) {
        match event {
            Event::FrameworkRemoved(event) => {
                let tasks: Vec<_> =
                    self.state.tasks_of(event.id).map(|it| it.key.clone()).collect();
                for key in &tasks {
                    self.set_holding(key, false, at);
                }
            }
            Event::FrameworkSubscribed(event) => {
                self.begin(event.id, &event.description.roles, at);
            }
            Event::FrameworkResubscribed(event) => {
                // A framework that was only disconnected by a leader change keeps its pending demand.
                let before = self.state.frameworks.get(&event.id).map(|it| it.connection);
                if !matches!(before, Some(Connection::Awaited { .. })) {
                    self.begin(event.id, &event.description.roles, at);
                }
            }
            Event::RolesRevived(event) => {
                let before = self.state.frameworks.get(&event.framework);
                for role in &event.roles {
                    if before.is_some_and(|it| it.wants(role)) {
                        self.demand.repeat(event.framework, role, at);
                    } else {
                        self.demand.begin(event.framework, role, at);
                    }
                }
                return;
            }
            Event::FrameworkUpdated(event) => {
                let before = self.state.frameworks.get(&event.id);
                let mut added_roles = event.description.roles.to_vec();
                added_roles.retain(|role| !before.is_some_and(|it| it.wants(role)));
                self.begin(event.id, &added_roles, at);
            }
            Event::ExecutorEnded(_)
            | Event::WeightsUpdated(_)
            | Event::QuotasUpdated(_)
            | Event::AgentNamed(_)
            | Event::AgentOversubscribed(_)
            | Event::AgentRegistered(_)
            | Event::AgentReregistered(_)
            | Event::AgentDisconnected(_)
            | Event::AgentDeactivated(_)
            | Event::AgentReactivated(_)
            | Event::AgentDraining(_)
            | Event::AgentUnreachable(_)
            | Event::AgentUnregistered(_)
            | Event::AgentGone(_) => {}
            _ => return,
        }
        self.record.events.push((at, event.clone()));
    }

    /// Resets a framework's demand for these roles.
    fn begin(&mut self, framework: FrameworkId, roles: &[Role], at: Time) {
        for role in roles {
            self.demand.begin(framework, role, at);
        }
    }

    fn launch(
        &mut self,
        client: (FrameworkId, &Role),
        needs: &Resources,
        at: Time,
        acceptance: &mut Acceptance,
        (agent, keys): (AgentId, Vec<TaskKey>),
    ) {
        let sum = Quantities::of(needs);
        acceptance.rest.remove_all(&sum);
        acceptance.launched += 1;
        let offered = acceptance.of.as_ref().map_or(at, |(_, _, made)| *made);
        let wanted = self.demand.since(client, &sum, offered, at);
        self.run(client, needs, wanted, (Some(at), agent, keys));
    }

    fn run(
        &mut self,
        (framework, role): (FrameworkId, &Role),
        needs: &Resources,
        wanted: Time,
        (started, agent, keys): (Option<Time>, AgentId, Vec<TaskKey>),
    ) {
        if self.record.script.frameworks.contains(&framework) {
            return;
        }
        let plain = needs.filtered(|it| it.disk.is_none() && !it.revocable);
        self.holding.push(started.map_or(0, |_| keys.len()));
        self.runs.extend(keys.into_iter().map(|key| (key, self.record.runs.len())));
        self.record.runs.push(Run {
            framework,
            role: role.clone(),
            needs: amounts(&plain),
            sum: Quantities::of(&plain),
            wanted,
            held: started.map(|at| (at, None)).into_iter().collect(),
            agent,
            known: None,
            count: 1,
        });
    }

    /// Records whether a task holds its resources from now on. A group's run ends with its last task.
    fn set_holding(&mut self, key: &TaskKey, holds: bool, at: Time) {
        let held = self.state.tasks.get(key).is_some_and(|task| task.holds());
        let Some(&run) = self.runs.get(key).filter(|_| held != holds) else { return };
        let (holding, run) = (&mut self.holding[run], &mut self.record.runs[run]);
        if holds {
            *holding += 1;
            run.hold(at);
        } else {
            *holding = holding.saturating_sub(1);
            if *holding == 0 {
                run.release(at);
            }
        }
    }
}

/// The state of one ACCEPT call.
#[derive(Default)]
struct Acceptance {
    /// The unused remainder of the offers.
    rest: Quantities,
    /// The number of runs launched.
    launched: usize,
    /// Whether the call installs an offer filter for the remainder.
    has_filter: bool,
    of: Option<(FrameworkId, Role, Time)>,
}

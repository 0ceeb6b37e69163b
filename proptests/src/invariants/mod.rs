//! The invariants checked after every event, one per file. The oracle sees the committed history
//! and the true state of all agents and schedulers.

pub mod accounted;
mod agreement;
pub mod bandwidth;
mod check;
pub mod conditions;
mod conserved;
mod deadlines;
mod evictions;
mod fairness;
pub mod filters;
mod forward;
mod jobs;
mod larger_roles;
pub mod launches;
mod limits;
mod lineage;
mod loans;
pub mod moves;
mod operator_settings;
mod outages;
pub mod overuse;
pub mod platform;
pub mod queue;
pub mod reads;
mod releases;
mod removals;
pub mod scaling;
pub mod services;
pub mod streams;
pub mod suppression;
pub mod time;
pub mod updates;
pub mod volumes;
pub mod workloads;

use journal::Committed;
use statemachine::{Event, FrameworkId, State, TaskKey, Time, UpdateId};

pub(crate) use self::check::require;
use crate::cluster::{EPOCH_MS, Node, Output};
use crate::sim_event::Generation;

pub use check::{Transition, Violation};

/// Each entry's change is checked, and at this interval of entries the whole state, in case that check has a gap.
const RECOUNT_EVERY: usize = 16;

/// All invariants, and the first violation.
#[derive(Debug, Default)]
pub struct Oracle {
    /// The first violation, which ends the run.
    pub violation: Option<Violation>,
    /// If set, it collects the first violation of each invariant, and the run continues.
    pub tolerated: Option<Vec<Violation>>,
    /// How many events were checked.
    pub events: u64,
    /// The names of the events in the newest entry.
    pub newest: Vec<&'static str>,
    /// Accepted launches.
    pub accounted: accounted::Accounted,
    /// Started containers.
    pub launches: launches::Launches,
    /// The events of conditions.
    pub damping: conditions::Damping,
    /// Closed streams.
    pub streams: streams::Streams,
    /// Updates and their acknowledgements.
    pub updates: updates::Updates,
    /// Offer filters.
    pub filters: filters::Filters,
    /// Suppressed frameworks.
    pub suppression: suppression::Suppression,
    /// The entries that reads must reflect.
    pub reads: reads::Reads,
    /// The error of the journal's time.
    pub time: time::JournalTime,
    /// Volumes that may be deleted.
    pub volumes: volumes::Volumes,
    /// The built-in scheduler.
    pub services: services::Services,
    /// The processes and data of services and jobs.
    pub workloads: workloads::Workloads,
    /// The time of the newest entry, and the scheduler's events in it.
    scheduled: (Time, Vec<scheduler_core::Event>),
    acknowledged: platform::Acknowledged,
    removals: removals::Removals,
    fairness: fairness::Fairness,
    loans: loans::Loans,
    memory: overuse::MeasuredMemory,
    agreement: agreement::Agreement,
    deadlines: deadlines::Deadlines,
}

impl Oracle {
    /// Discards the history after entry `last`, as a restore does. Observations on the agents' hosts remain.
    pub fn rewind(&mut self, last: u64) {
        let Self {
            violation,
            events,
            launches,
            streams,
            mut updates,
            time,
            volumes,
            agreement,
            tolerated,
            mut workloads,
            mut acknowledged,
            services,
            ..
        } = std::mem::take(self);
        updates.acknowledged.clear();
        workloads.restored();
        acknowledged.rewind(last as usize);
        *self = Self {
            violation,
            tolerated,
            launches,
            streams,
            updates,
            time,
            volumes,
            workloads,
            acknowledged,
            services: services.restored(),
            ..Self::default()
        };
        for (index, entry) in agreement.entries.range(..=last) {
            let after = self.check(entry, *index as usize);
            self.agreement.extend(entry, after);
        }
        self.workloads.data.restored(self.services.state());
        self.events = events;
    }

    /// Returns the committed state, as the first replica applied it.
    pub fn state(&self) -> &State {
        self.agreement.state()
    }

    /// Returns the index of the newest committed entry.
    pub fn committed(&self) -> usize {
        self.agreement.length()
    }

    /// Records a violation, unless there is an earlier one.
    pub fn fail(&mut self, invariant: &'static str, text: String) {
        self.record(Err(Violation { invariant, text }));
    }

    /// Records the result of a check.
    pub fn record(&mut self, finding: Result<(), Violation>) {
        let Err(violation) = finding else { return };
        match &mut self.tolerated {
            Some(all) if all.iter().any(|it| it.invariant == violation.invariant) => {}
            Some(all) => all.push(violation),
            None => self.violation = self.violation.take().or(Some(violation)),
        }
    }

    /// Returns the committed entry that leads to the state of a release.
    pub fn index_of(&mut self, state: &State) -> usize {
        self.agreement.index_of(state).unwrap_or_else(|violation| {
            self.record(Err(violation));
            0
        })
    }

    /// Records that a master won an election.
    pub fn elected(&mut self, term: u64, leader: (Node, Generation)) {
        let finding = self.agreement.elected(term, leader);
        self.record(finding);
    }

    /// Checks a message that depends on the entries up to `index`.
    pub fn released(&mut self, index: usize, output: &Output) {
        self.record(self.updates.sent(output, index, self.state()));
        self.reads.observed(index);
        if let Output::Response(call, accepted) = output {
            self.record(reads::decided(*call, self.agreement.last_equal(index)));
            if call.is_late && *accepted {
                let text = format!("a late call of scheduler {} was taken", call.scheduler);
                self.fail("superseded streams are rejected", text);
            }
        }
    }

    /// Checks an acknowledgement that an agent received.
    pub fn acknowledged(&mut self, framework: &str, task: &str, update: UpdateId) {
        let state = self.agreement.state();
        let own = state.framework_by_wire_id(framework).map(|it| it.id);
        let own = own.filter(|it| Some(*it) == self.services.state().framework);
        let is_untracked = own.is_some_and(|framework| {
            !state.tasks.contains_key(&TaskKey { framework, task: task.into() })
        });
        let finding = self.updates.heard(framework, update, is_untracked, state);
        self.record(finding);
    }

    /// Checks the effect of a command that the leader has acknowledged to the administrator.
    pub fn administered(&mut self, fact: platform::Fact) {
        self.acknowledged.add(self.committed(), fact);
        self.record(self.acknowledged.check(self.services.state()));
    }

    /// Checks an entry that a replica has applied after entry `previous`.
    pub fn applied(&mut self, previous: u64, entry: &Committed, state: &State) {
        self.record(self.agreement.applied(previous, entry, state));
        let index = entry.index as usize;
        if index > self.agreement.length() && self.violation.is_none() {
            if self.check(entry, index) != *state {
                self.fail(
                    "the applied state equals the leader's working state",
                    format!("states differ at entry {index}"),
                );
            }
            self.agreement.extend(entry, state.clone());
        }
    }

    /// Checks a replica that was restored from a snapshot.
    pub fn restored(&mut self, index: usize, state: &State) {
        let finding = self.agreement.compare(index, state, "a snapshot is the state");
        self.record(finding);
    }

    /// Checks what must have happened by `now` under a stable leader.
    pub fn waited(&mut self, now: u64) {
        self.record(self.deadlines.overdue(Time(EPOCH_MS + now)));
        self.record(self.streams.waited(self.state(), now));
    }

    /// Applies an entry for the first time, and checks each of its events.
    fn check(&mut self, entry: &Committed, index: usize) -> State {
        let mut after = self.agreement.state().clone();
        let Ok(decoded) = scheduler::stored::entry(&entry.payload) else { return after };
        let (batch, initial) = (&decoded.cluster, after.clone());
        if batch.at < after.cluster.now && !batch.records.is_empty() {
            let text = format!("{} after {}", batch.at, after.cluster.now);
            self.fail("time in the journal never runs backwards", text);
        }
        self.newest.clear();
        for record in &batch.records {
            self.newest.extend(record.events.iter().map(Event::name));
            let decided_on = after.clone();
            for event in &record.events {
                let before = after.clone();
                statemachine::apply(&mut after, batch.at, event, &mut Vec::new());
                let (at, cause) = (batch.at, record.cause.as_str());
                let transition = Transition { at, cause, event, before: &before, after: &after };
                self.event(&transition, index);
            }
            self.loans.decided(&record.cause);
            self.record(limits::decided(&record.cause, &decided_on, &after));
        }
        for event in decoded.scheduler.iter().flat_map(|record| &record.events) {
            self.newest.push(event.name());
            let damped = self.damping.event(event);
            let lent = self.loans.event(self.services.state(), &after, event);
            let measured = self.memory.event(self.services.state(), [&initial, &after], event);
            self.record(damped.and(lent).and(measured));
            let finding = self.services.event((entry.index, batch.at), event, [&initial, &after]);
            self.record(finding.and(workloads::secrets::set(self.services.state(), event)));
            self.record(platform::deleted(self.services.state(), event));
        }
        let finding = self.loans.entry(&after).and(self.memory.entry(&initial, batch.at));
        self.record(finding);
        if !decoded.scheduler.is_empty() {
            let finding = self.services.entry(&after);
            self.record(finding);
        }
        if !decoded.scheduler.is_empty() && !self.services.state().platform.is_empty() {
            self.record(platform::consistent(self.services.state()));
        }
        self.fairness.note_holds(self.services.state(), [&initial, &after]);
        self.fairness.note_overuse(self.services.state());
        let own = self.services.state().framework.and_then(|it| after.frameworks.get(&it));
        self.updates.builtin.extend(own.map(|it| it.wire_id.clone()));
        self.scheduled =
            (batch.at, decoded.scheduler.into_iter().flat_map(|it| it.events).collect());
        let broken = if index.is_multiple_of(RECOUNT_EVERY) {
            statemachine::invariants::check(&after)
        } else {
            statemachine::invariants::check_change(&initial, &after)
        };
        self.record(broken.into_iter().next().map_or(Ok(()), Err));
        after
    }

    /// Returns whether a framework is the built-in scheduler's, or was in a history that a restore lost.
    pub fn is_builtin(&self, state: &State, framework: FrameworkId) -> bool {
        let known = state.frameworks.get(&framework);
        Some(framework) == self.services.state().framework
            || known.is_some_and(|it| self.updates.builtin.contains(&it.wire_id))
    }

    fn event(&mut self, transition: &Transition<'_>, index: usize) {
        self.events += 1;
        self.updates.event(transition, index);
        if let Event::TaskAcknowledged(it) = transition.event
            && self.is_builtin(transition.before, it.key.framework)
        {
            self.updates.confirmed(it.update);
        }
        self.memory.transition(self.services.state(), transition);
        let findings = [
            forward::event(transition),
            self.updates.journaled(transition),
            conserved::event(transition),
            operator_settings::event(transition),
            self.deadlines.event(transition),
            self.streams.event(transition),
            self.filters.event(transition),
            self.suppression.event(transition, self.events),
            self.removals.event(transition),
            self.fairness.event(transition),
            self.loans.transition(transition),
            self.accounted.event(transition),
        ];
        for finding in findings {
            self.record(finding);
        }
    }
}

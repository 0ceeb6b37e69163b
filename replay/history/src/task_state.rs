//! Reconstructs one task at any point from the entries that mention it, without a full replay.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, Batch, Event, FrameworkId, Retention, State, TaskId, Time, apply};

use crate::journal::{Journal, JournalError};
use crate::moment::Moment;
use crate::past::{Past, PastError};
use crate::subjects::IndexKey;

/// A task, and what it needs to be told.
struct TaskScope {
    task: TaskId,
    frameworks: BTreeSet<FrameworkId>,
    agents: BTreeSet<AgentId>,
}

/// The task is never forgotten, as it is by masters.
const RETENTION: Retention = Retention {
    completed_frameworks: u32::MAX,
    completed_tasks_per_framework: u32::MAX,
    completed_task_age_ms: None,
    completed_framework_age_ms: None,
};

impl Journal {
    /// The state at a moment with all tasks of one id, their frameworks and agents, and nothing else: that is
    /// found without folding the rest. A task that is over is there for as long as its launch is in the history.
    /// None if there is no such task, or not enough of the history for it.
    ///
    /// # Errors
    /// When the moment is outside of the history, or something cannot be read.
    pub fn past_of_task(&self, task: &str, at: Moment) -> Result<Option<Past>, PastError> {
        let Some(until) = self.last_at(at)? else { return Ok(None) };
        let mut entries = BTreeMap::new();
        let task = TaskId::from(task);
        self.gather(IndexKey::Task(&task), until, &mut entries)?;
        let Some(alone) = TaskScope::new(task, entries.values()) else { return Ok(None) };
        for id in &alone.frameworks {
            self.gather(IndexKey::Framework(*id), until, &mut entries)?;
        }
        for id in &alone.agents {
            self.gather(IndexKey::Agent(*id), until, &mut entries)?;
        }
        let mut state = self.empty_state();
        state.cluster.retention = RETENTION;
        for batch in entries.values() {
            let events = batch.records.iter().flat_map(|record| &record.events);
            for event in events.filter(|event| alone.concerns(event)) {
                apply(&mut state, batch.at, event, &mut Vec::new());
            }
        }
        if !alone.is_complete(&state) {
            return Ok(None);
        }
        state.cluster.now = self.time_at(until)?;
        Ok(Some(Past { index: until, state }))
    }

    /// The last entry up to a moment; none if none is left from up to then, though a state may be.
    pub(crate) fn last_at(&self, at: Moment) -> Result<Option<u64>, PastError> {
        let Some(last) = self.last() else { return Ok(None) };
        match at {
            Moment::Index(index) if index > last => Err(self.outside(at)),
            Moment::Index(index) if index < self.first() => Ok(None),
            at => Ok(Some(*self.range(Moment::Index(self.first()), at)?.end().min(&last))),
        }
    }

    /// For what is folded alone.
    pub(crate) fn empty_state(&self) -> State {
        let mut state = State::default();
        state.cluster.id = self.cluster_id().into();
        state
    }

    /// When the last decision up to an entry was taken.
    pub(crate) fn time_at(&self, index: u64) -> Result<Time, JournalError> {
        for index in (self.first()..=index).rev() {
            // the last entries may be the journal's own
            if let Some(batch) = self.batch(index)? {
                return Ok(batch.at);
            }
        }
        Ok(Time(0))
    }

    /// Adds the batches about something, up to an entry.
    pub(crate) fn gather(
        &self,
        thing: IndexKey<'_>,
        until: u64,
        entries: &mut BTreeMap<u64, Batch>,
    ) -> Result<(), JournalError> {
        for index in self.about(thing)?.into_iter().filter(|index| *index <= until) {
            if !entries.contains_key(&index)
                && let Some(batch) = self.batch(index)?
            {
                entries.insert(index, batch);
            }
        }
        Ok(())
    }
}

impl TaskScope {
    /// None if no such task was launched.
    fn new<'a>(task: TaskId, entries: impl Iterator<Item = &'a Batch>) -> Option<Self> {
        let events = entries.flat_map(|batch| &batch.records).flat_map(|record| &record.events);
        let places = events.filter_map(|event| match event {
            Event::TaskLaunched(it) if it.key.task == task => Some((it.key.framework, it.agent)),
            Event::TaskAdopted(it) if it.key.task == task => Some((it.key.framework, it.agent)),
            Event::GroupLaunched(it) if it.tasks.iter().any(|it| it.id == task) => {
                Some((it.framework, it.agent))
            }
            _ => None,
        });
        let (frameworks, agents): (BTreeSet<_>, BTreeSet<_>) = places.unzip();
        (!agents.is_empty()).then_some(Self { task, frameworks, agents })
    }

    fn concerns(&self, event: &Event) -> bool {
        match event {
            Event::TaskLaunched(it) => it.key.task == self.task,
            Event::GroupLaunched(it) => it.tasks.iter().any(|it| it.id == self.task),
            Event::TaskUpdated(it) => it.key.task == self.task,
            Event::TaskAcknowledged(it) => it.key.task == self.task,
            Event::TaskKillRequested(it) => it.key.task == self.task,
            Event::FrameworkSubscribed(it) => self.frameworks.contains(&it.id),
            Event::FrameworkRemoved(it) => self.frameworks.contains(&it.id),
            Event::AgentRegistered(it) => self.agents.contains(&it.id),
            Event::AgentNamed(it) => self.agents.contains(&it.id),
            Event::AgentAdopted(it) => self.agents.contains(&it.id),
            Event::FrameworkAdopted(it) => self.frameworks.contains(&it.id),
            Event::TaskAdopted(it) => it.key.task == self.task,
            Event::AgentForgotten(it) => self.agents.contains(&it.id),
            _ => false,
        }
    }

    /// Whether the beginnings of all that it needs were there.
    fn is_complete(&self, state: &State) -> bool {
        let frameworks: BTreeSet<_> = state.framework_ids.values().copied().collect();
        frameworks == self.frameworks && state.agent_counts.registered == self.agents.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use statemachine::TaskState;
    use statemachine::framework::Teardown;

    use super::*;
    use crate::item::{Kind, rows};
    use crate::testing::Tape;

    /// Tasks that end, that are killed with their framework, and that are forgotten with their agent.
    #[test]
    fn one_task_is_what_it_is_among_all_others() {
        let mut tape = Tape::new();
        let agent = tape.step("RegisterAgent", |world| world.agent("cpus:8;mem:512"));
        tape.step("RegisterAgent", |world| world.agent("cpus:8;mem:512"));
        let mine = tape.step("Subscribe", |world| world.framework(&["*"]));
        let other = tape.step("Subscribe", |world| world.framework(&["*"]));
        for (framework, task) in [(mine, "a"), (mine, "b"), (other, "a"), (other, "c")] {
            tape.step("Accept", |world| world.launch(framework, task, "cpus:1;mem:32"));
            tape.step("Update", |world| world.update(framework, task, TaskState::Running, 1))
                .expect("a known task");
        }
        tape.step("Acknowledge", |world| world.acknowledge(mine, "a", 1));
        tape.step("Update", |world| world.update(mine, "a", TaskState::Failed, 2))
            .expect("a known task");
        tape.step("Acknowledge", |world| world.acknowledge(mine, "a", 2));
        tape.step("Teardown", |world| world.must(Teardown { framework: other }));
        tape.step("Disconnect", |world| world.disconnect(agent));
        tape.step("Tick", |world| world.pass_ms(600_000));
        tape.step("RegisterAgent", |world| {
            let hello = world.hello(Some(agent), "cpus:8;mem:512");
            world.must(hello)
        });
        tape.step("Disconnect", |world| world.disconnect(agent));
        tape.step("Tick", |world| world.pass_ms(600_000));
        tape.step("Tick", |world| world.pass_ms(world.settings.agent_memory_ms));
        let dir = tape.written();
        let journal = Journal::open(dir.path()).expect("a journal");
        let mut told = 0;
        for index in 0..=journal.last().expect("entries") {
            let at = Moment::Index(index);
            let all = journal.past(at).expect("inside of the history");
            for task in ["a", "b", "c", "d"] {
                let of_task = |state: &State| -> Vec<_> {
                    let tasks = rows(state).remove(&Kind::Task).into_iter().flatten();
                    tasks.filter(|row| row.0[0].1.texts() == [task]).collect()
                };
                let expected = of_task(&all.state);
                let alone = journal.past_of_task(task, at).expect("inside of the history");
                assert_eq!(alone.is_some(), !expected.is_empty(), "{task} at {index}");
                let Some(alone) = alone else { continue };
                assert_eq!(of_task(&alone.state), expected, "at {index}");
                assert_eq!((alone.index, alone.state.cluster.now), (index, all.state.cluster.now));
                told += 1;
            }
        }
        assert!(told > 30, "{told}");
        journal.past_of_task("a", Moment::Index(u64::MAX)).expect_err("not yet");
    }
}

//! Reconstructs one task at any point from the entries that mention it, without a full replay.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, Batch, Event, FrameworkId, Retention, State, TaskId, Time, apply};

use crate::class::Class;
use crate::journal::{Journal, JournalError};
use crate::moment::Moment;
use crate::past::{Past, PastError};
use crate::subjects::IndexKey;

/// A task id with the frameworks and agents needed to reconstruct it.
struct TaskScope {
    task: TaskId,
    frameworks: BTreeSet<FrameworkId>,
    agents: BTreeSet<AgentId>,
}

/// Unlike a master, this replay never prunes the task.
const RETENTION: Retention = Retention {
    completed_frameworks: u32::MAX,
    completed_tasks_per_framework: u32::MAX,
    completed_task_age_ms: None,
    completed_framework_age_ms: None,
};

impl Journal {
    /// Returns a partial state with only the tasks of one id, their frameworks and their agents, without a full replay.
    /// A completed task is included as long as its launch is retained. Returns `None` if there is no such task or too
    /// little history.
    ///
    /// # Errors
    /// Fails if the moment is outside the history or the journal cannot be read.
    pub fn past_of_task(&self, task: &str, at: Moment) -> Result<Option<Past>, PastError> {
        let Some(until) = self.last_at(at)? else { return Ok(None) };
        let mut entries = BTreeMap::new();
        let task = TaskId::from(task);
        self.gather(IndexKey::Task(&task), until, &mut entries)?;
        let Some(partial) = TaskScope::new(task, entries.values()) else { return Ok(None) };
        for id in &partial.frameworks {
            self.gather(IndexKey::Framework(*id), until, &mut entries)?;
        }
        for id in &partial.agents {
            self.gather(IndexKey::Agent(*id), until, &mut entries)?;
        }
        let mut state = self.empty_state();
        state.cluster.retention = RETENTION;
        for batch in entries.values() {
            let events = batch.records.iter().flat_map(|record| &record.events);
            for event in events.filter(|event| partial.concerns(event)) {
                apply(&mut state, batch.at, event, &mut Vec::new());
            }
        }
        if !partial.is_complete(&state) {
            return Ok(None);
        }
        state.cluster.now = self.time_at(until)?;
        Ok(Some(Past { index: until, state }))
    }

    /// Returns the last entry up to a moment, or `None` if it was pruned. A state may still exist for that moment.
    pub(crate) fn last_at(&self, at: Moment) -> Result<Option<u64>, PastError> {
        let Some(last) = self.last() else { return Ok(None) };
        match at {
            Moment::Index(index) if index > last => Err(self.outside(at)),
            Moment::Index(index) if index < self.first() => Ok(None),
            Moment::Index(_) | Moment::Time(_) | Moment::Now => {
                Ok(Some(*self.range(Moment::Index(self.first()), at)?.end().min(&last)))
            }
        }
    }

    /// Returns the base state of a partial replay.
    pub(crate) fn empty_state(&self) -> State {
        let mut state = State::default();
        state.cluster.id = self.cluster_id().into();
        state
    }

    /// Returns the time of the last batch at or before an entry.
    pub(crate) fn time_at(&self, index: u64) -> Result<Time, JournalError> {
        for index in (self.first()..=index).rev() {
            // Internal Raft entries have no time.
            if let Some(at) = self.entry_time(index)? {
                return Ok(at);
            }
        }
        Ok(Time(0))
    }

    /// Adds the batches that the index lists for `key`, up to entry `until`.
    pub(crate) fn gather(
        &self,
        key: IndexKey<'_>,
        until: u64,
        entries: &mut BTreeMap<u64, Batch>,
    ) -> Result<(), JournalError> {
        for index in self.about(key)?.into_iter().filter(|index| *index <= until) {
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
    /// Returns `None` if no such task was launched.
    fn new<'a>(task: TaskId, entries: impl Iterator<Item = &'a Batch>) -> Option<Self> {
        let events = entries.flat_map(|batch| &batch.records).flat_map(|record| &record.events);
        let launches = events.filter_map(|event| Class::of(event).launch());
        let placements = launches
            .filter(|it| it.resources_of(&task).is_some())
            .map(|it| (it.framework, it.agent));
        let (frameworks, agents): (BTreeSet<_>, BTreeSet<_>) = placements.unzip();
        (!agents.is_empty()).then_some(Self { task, frameworks, agents })
    }

    fn concerns(&self, event: &Event) -> bool {
        match event {
            Event::FrameworkSubscribed(it) => self.frameworks.contains(&it.id),
            Event::FrameworkRemoved(it) => self.frameworks.contains(&it.id),
            Event::AgentRegistered(it) => self.agents.contains(&it.id),
            Event::AgentNamed(it) => self.agents.contains(&it.id),
            Event::AgentAdopted(it) => self.agents.contains(&it.id),
            Event::FrameworkAdopted(it) => self.frameworks.contains(&it.id),
            Event::AgentForgotten(it) => self.agents.contains(&it.id),
            _ => match Class::of(event) {
                Class::Launch(launch) => launch.resources_of(&self.task).is_some(),
                Class::Task(key) => key.task == self.task,
                _ => false,
            },
        }
    }

    /// Returns whether the registrations of all required frameworks and agents were retained.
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

    /// Covers tasks that terminate, are killed with their framework, and are pruned with their agent.
    #[test]
    fn single_task_state_matches_a_full_replay() {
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
        let mut compared = 0;
        for index in 0..=journal.last().expect("entries") {
            let at = Moment::Index(index);
            let all = journal.past(at).expect("inside of the history");
            for task in ["a", "b", "c", "d"] {
                let of_task = |state: &State| -> Vec<_> {
                    let tasks = rows(state).remove(&Kind::Task).into_iter().flatten();
                    tasks.filter(|row| row.0[0].1.texts() == [task]).collect()
                };
                let expected = of_task(&all.state);
                let partial = journal.past_of_task(task, at).expect("inside of the history");
                assert_eq!(partial.is_some(), !expected.is_empty(), "{task} at {index}");
                let Some(partial) = partial else { continue };
                assert_eq!(of_task(&partial.state), expected, "at {index}");
                assert_eq!(
                    (partial.index, partial.state.cluster.now),
                    (index, all.state.cluster.now)
                );
                compared += 1;
            }
        }
        assert!(compared > 30, "{compared}");
        journal.past_of_task("a", Moment::Index(u64::MAX)).expect_err("not yet");
    }
}

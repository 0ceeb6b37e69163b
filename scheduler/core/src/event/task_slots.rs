//! Applies the progress of a task slot.

use std::sync::Arc;

use statemachine::{TaskId, TaskKey, Time};

use crate::model::{Advance, Attempt, AttemptEnd, Eviction, JobName, Owner, State, TaskSlot};

impl State {
    pub(super) fn advance_slot(
        &mut self,
        name: &JobName,
        number: u64,
        advance: &Advance,
    ) -> Option<()> {
        let run = self.run_mut(name, number)?;
        let mut latest = run.running.remove(&advance.index)?;
        let opened = || TaskSlot { opened_at: latest.launched_at, ..TaskSlot::default() };
        let mut slot = latest.slot.take().map_or_else(opened, Arc::unwrap_or_clone);
        let success = advance.success();
        for (index, usage) in advance.started.iter().zip(advance.usages()) {
            let next = Attempt { is_evacuated: latest.is_evacuated, ..advance.attempt(*index) };
            let finished = std::mem::replace(&mut latest, next);
            if let Some(usage) = usage {
                run.trail.measure(finished.index, 0, (Some(0), usage));
            }
            run.conclude(Attempt {
                end: Some(AttemptEnd { usage, ..success.clone() }),
                ..finished
            });
            run.trail.place(*index, 0, advance.agent);
        }
        slot.position += advance.started.len() as u32;
        slot.queued.drain(..advance.started.len().min(slot.queued.len()));
        for index in &advance.queued {
            if *index < run.next_index {
                run.retries.remove(&(Time(0), *index));
            } else {
                run.take_fresh(*index);
            }
        }
        slot.queued.extend(&advance.queued);
        if advance.is_closed {
            slot.is_closed = true;
            for index in std::mem::take(&mut slot.queued) {
                let returned = Attempt::unstarted(&advance.task, advance.agent, index);
                run.retries.insert((Time(0), index), returned);
            }
        }
        run.is_interrupted |= advance.is_ahead;
        let index = latest.index;
        run.running.insert(index, Attempt { slot: Some(Arc::new(slot)), ..latest });
        self.owners.insert(advance.task.clone(), Owner::Attempt(name.clone(), number, index));
        self.follow_victim(&advance.task, index);
        self.count_usage(name, &advance.usage)
    }

    /// Updates the index in the eviction of a slot, which has continued until the kill reached it.
    fn follow_victim(&mut self, task: &TaskId, index: u32) -> Option<()> {
        let key = TaskKey { framework: self.framework?, task: task.clone() };
        let old = self.victims.get(&key)?.clone();
        let mut new = Eviction::clone(&old);
        *new.victims.iter_mut().find(|victim| victim.task == key)?.index.as_mut()? = index;
        let new = Arc::new(new);
        let replace = |known: Option<&mut Arc<Eviction>>| {
            if let Some(known) = known.filter(|known| **known == old) {
                *known = Arc::clone(&new);
            }
        };
        for victim in &old.victims {
            replace(self.victims.get_mut(&victim.task));
        }
        replace(self.claims.get_mut(&old.agent));
        let position = self.evictions.iter().position(|known| *known == old)?;
        replace(self.evictions.get_mut(position));
        Some(())
    }
}

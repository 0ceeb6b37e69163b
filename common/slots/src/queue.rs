//! Decides which index a slot starts, and when it closes. The shim and the simulation supply the time.

use std::collections::VecDeque;
use std::time::Duration;

use crate::message::{Assignment, Next, Progress};

/// An index that runs longer than this is its slot's last, so that no other waits behind it.
pub const SHORT_INDEX: Duration = Duration::from_secs(1);
/// The maximum number of queued indexes per slot. An assignment then fits into one atomic write to a FIFO.
pub const QUEUED_MAX: u32 = 256;

/// How much work a slot asks to have queued. It covers the interval between reports and a commit.
const LOOKAHEAD: Duration = Duration::from_millis(500);
/// A slot closes if its indexes have become so slow that its queue would take this long.
const BACKLOG_MAX: Duration = Duration::from_secs(4);
/// How long a slot waits for an assignment.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// A slot closes at this age, so that the allocator decides about its resources again.
const AGE_MAX: Duration = Duration::from_secs(60);
/// A slot closes after this many indexes. Each leaks a few hundred bytes in its shim.
const INDEXES_MAX: u32 = 2000;

/// What a slot does after a success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Start this index, and then call [`Queue::started`].
    Start(u32),
    /// Wait for an assignment, until [`Queue::deadline`].
    Wait,
    /// Exit with the status of the last index.
    Exit,
}

/// The indexes of one slot. Times are durations since any fixed moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    position: u32,
    recorded: u32,
    queued: VecDeque<u32>,
    opened_at: Duration,
    started_at: Duration,
    /// When the index at `position` succeeded.
    idle_since: Option<Duration>,
    /// A moving average of the time from one start to the next, without waits for assignments.
    mean: Option<Duration>,
    next: Next,
}

impl Queue {
    /// Creates the queue of a slot whose own index has just started.
    pub fn new(now: Duration) -> Self {
        Self {
            position: 0,
            recorded: 0,
            queued: VecDeque::new(),
            opened_at: now,
            started_at: now,
            idle_since: None,
            mean: None,
            next: Next::Wait,
        }
    }

    /// Returns the position of the index that started last.
    pub fn position(&self) -> u32 {
        self.position
    }

    /// Returns the position before which the scheduler is known to have every result.
    pub fn recorded(&self) -> u32 {
        self.recorded
    }

    /// Returns whether it will never start another index.
    pub fn is_closed(&self) -> bool {
        self.next == Next::Closed
    }

    /// Drops the queued indexes, and accepts no further ones.
    pub fn close(&mut self) {
        self.next = Next::Closed;
        self.queued.clear();
    }

    /// Adds the indexes that it does not have yet. An assignment that would leave a gap adds none.
    pub fn assign(&mut self, assignment: &Assignment) {
        self.recorded = self.recorded.max(assignment.recorded.unwrap_or(0));
        if self.is_closed() || matches!(assignment.next, Next::Close | Next::Closed) {
            return self.close();
        }
        let end = self.position + 1 + self.queued.len() as u32;
        if let Some(known) = end.checked_sub(assignment.position) {
            self.queued.extend(assignment.indexes.iter().skip(known as usize));
            self.next = assignment.next;
        }
    }

    /// Records that the running index has succeeded.
    pub fn succeeded(&mut self, now: Duration) {
        self.expire(now);
        let duration = now.saturating_sub(self.started_at);
        let mean = self.mean.map_or(duration, |mean| (mean * 3 + duration) / 4);
        (self.mean, self.idle_since) = (Some(mean), Some(now));
        if mean * self.queued.len() as u32 > BACKLOG_MAX
            || now.saturating_sub(self.opened_at) > AGE_MAX
            || self.position + 1 >= INDEXES_MAX
        {
            self.close();
        }
    }

    /// Returns what to do after a success.
    pub fn step(&mut self, now: Duration) -> Step {
        self.expire(now);
        match (self.queued.front(), self.next) {
            (Some(index), _) => Step::Start(*index),
            (None, Next::Wait) => Step::Wait,
            (None, _) => Step::Exit,
        }
    }

    /// Records that the first queued index has started.
    pub fn started(&mut self, now: Duration) {
        self.queued.pop_front();
        self.position += 1;
        (self.started_at, self.idle_since) = (now, None);
    }

    /// Returns when it closes unless something happens.
    pub fn deadline(&self) -> Option<Duration> {
        let at = self.idle_since.map_or(self.started_at + SHORT_INDEX, |it| it + IDLE_TIMEOUT);
        (!self.is_closed()).then_some(at)
    }

    /// Closes it if its deadline has passed.
    pub fn expire(&mut self, now: Duration) {
        if self.deadline().is_some_and(|at| at <= now) {
            self.close();
        }
    }

    /// Returns its state for the scheduler, once its own index has succeeded. Until then it is an ordinary task.
    pub fn progress(&self, now: Duration) -> Option<Progress> {
        let wanted = LOOKAHEAD.as_micros().div_ceil(self.mean?.as_micros().max(1));
        Some(Progress {
            position: self.position,
            elapsed_ms: now.saturating_sub(self.started_at).as_millis() as u64,
            queued: self.queued.len() as u32,
            wanted: wanted.min(QUEUED_MAX.into()) as u32,
            is_idle: self.idle_since.is_some(),
            is_closed: self.is_closed(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn assign(queue: &mut Queue, position: u32, indexes: &[u32], next: Next) {
        queue.assign(&Assignment {
            task: String::new(),
            position,
            indexes: indexes.into(),
            next,
            recorded: None,
        });
    }

    /// Returns a queue whose own index succeeded after 100 ms.
    fn idle() -> Queue {
        let mut queue = Queue::new(ms(0));
        assert_eq!(queue.progress(ms(50)), None);
        queue.succeeded(ms(100));
        queue
    }

    /// Runs indexes of `duration` from 100 ms on, and returns them with the step that follows.
    fn drain(queue: &mut Queue, duration: Duration) -> (Vec<u32>, Step) {
        let (mut ran, mut now) = (Vec::new(), ms(100));
        loop {
            match queue.step(now) {
                Step::Start(index) => ran.push(index),
                step => return (ran, step),
            }
            queue.started(now);
            now += duration;
            queue.succeeded(now);
        }
    }

    #[test]
    fn repeated_and_overlapping_assignments_run_each_index_once() {
        let mut queue = idle();
        assign(&mut queue, 1, &[5, 6], Next::Wait);
        assign(&mut queue, 1, &[5, 6, 9], Next::Wait);
        assign(&mut queue, 5, &[11], Next::Exit);
        assert_eq!(drain(&mut queue, ms(1)), (vec![5, 6, 9], Step::Wait));
        assign(&mut queue, 1, &[5, 6, 9, 10], Next::Exit);
        assert_eq!(drain(&mut queue, ms(1)), (vec![10], Step::Exit));
        assert_eq!(queue.position(), 4);
    }

    #[test]
    fn a_closed_slot_starts_nothing() {
        let mut queue = idle();
        assign(&mut queue, 1, &[5], Next::Wait);
        assign(&mut queue, 2, &[], Next::Close);
        assign(&mut queue, 1, &[5], Next::Wait);
        assert_eq!(drain(&mut queue, ms(1)), (vec![], Step::Exit));
    }

    #[test]
    fn no_index_waits_behind_slow_ones() {
        let mut queue = idle();
        assign(&mut queue, 1, &[1, 2], Next::Wait);
        assert_eq!(drain(&mut queue, SHORT_INDEX), (vec![1], Step::Exit));
        let mut queue = idle();
        assign(&mut queue, 1, &(1..100).collect::<Vec<_>>(), Next::Wait);
        assert_eq!(drain(&mut queue, ms(900)), (vec![1], Step::Exit));
    }

    #[test]
    fn an_idle_slot_asks_for_work_and_exits_without_it() {
        let mut queue = idle();
        let progress = queue.progress(ms(100)).expect("a success");
        assert_eq!((progress.wanted, progress.is_idle), (5, true));
        assert_eq!(queue.step(ms(1099)), Step::Wait);
        assert_eq!(queue.step(ms(1100)), Step::Exit);
    }
}

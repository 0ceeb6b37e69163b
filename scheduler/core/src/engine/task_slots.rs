//! Commits indexes to [task slots](task_slots) ahead of time, takes them back, and records their results in batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::agent::Agent;
use statemachine::{AgentId, Reason, Status, TaskId, TaskState, Time};
use task_orders::Order;
use task_slots::{Assignment, Next, QUEUED_MAX, Report, SHORT_INDEX, Usage};

use super::Step;
use crate::event::Event;
use crate::model::{Advance, Attempt, Eviction, Job, JobName, Owner, PREEMPTED, Run, Workload};
use crate::placement::maintenance_period;

/// With fewer indexes left to start, a task would rarely run another, and would only end later.
const UNSTARTED_MIN: usize = 32;
/// While another framework wants offers, a slot of this age closes, so that the allocator decides about its resources.
const TURN_MS: u64 = 2000;

/// The latest unanswered progress of each slot, by agent and task.
pub(super) type Reports = BTreeMap<AgentId, BTreeMap<String, Report>>;

/// The attempt that a task has started last, as far as the state knows.
struct Latest<'a> {
    job: &'a Job,
    run: &'a Run,
    attempt: &'a Attempt,
}

impl Latest<'_> {
    fn position(&self) -> u32 {
        self.attempt.slot.as_ref().map_or(0, |it| it.position)
    }

    fn queued(&self) -> &[u32] {
        self.attempt.slot.as_ref().map_or(&[], |it| &it.queued)
    }

    fn is_closed(&self) -> bool {
        self.attempt.slot.as_ref().is_some_and(|it| it.is_closed)
    }

    /// Describes what the slot has done, if it has started the index at `position` and has `queued` further ones.
    fn advance(
        &self,
        (position, queued): (u32, u32),
        started_at: Time,
        earlier: &[Usage],
    ) -> Advance {
        let count = position.saturating_sub(self.position()) as usize;
        // The usage ends at `position`, which a restored journal may not have.
        let known = if count <= self.queued().len() { count } else { 0 };
        Advance {
            usage: earlier[earlier.len().saturating_sub(known)..].to_vec(),
            task: self.attempt.task.clone(),
            agent: self.attempt.agent,
            index: self.attempt.index,
            started: self.queued().iter().take(count).copied().collect(),
            started_at: started_at.max(self.attempt.launched_at),
            queued: Vec::new(),
            is_closed: false,
            is_ahead: count + queued as usize > self.queued().len(),
        }
    }

    fn event(&self, advance: Advance) -> Event {
        Event::TaskSlotAdvanced { job: self.job.name.clone(), run: self.run.number, advance }
    }
}

impl Step<'_> {
    /// Returns whether the task of an attempt that is about to be launched may run further indexes.
    pub(super) fn may_be_slot(job: &Job, run: &Run, attempt: &Attempt) -> bool {
        // The scheduler enforces a time limit only once the slot has closed.
        let shortest_limit_ms = 2 * SHORT_INDEX.as_millis() as u64;
        let spec = job.spec_of(run);
        attempt.number == 0
            && run.input.is_some()
            && spec.time_limit_ms.is_none_or(|it| it >= shortest_limit_ms)
            && run.unstarted().nth(UNSTARTED_MIN).is_some()
    }

    /// Notes the current index of each victim that may be a slot.
    pub(super) fn with_indexes(&self, mut eviction: Eviction) -> Arc<Eviction> {
        let own = self.scheduler.state.framework;
        for victim in eviction.victims.iter_mut().filter(|it| Some(it.task.framework) == own) {
            let latest = self.latest(&victim.task.task);
            let latest = latest.filter(|it| it.run.count as usize > UNSTARTED_MIN);
            victim.index = latest.map(|it| it.attempt.index);
        }
        Arc::new(eviction)
    }

    /// Records the progress of an agent's slots, and sends them their next indexes after this entry's commit.
    pub(super) fn answer_slots(&mut self, agent: AgentId, reports: BTreeMap<String, Report>) {
        let Some(framework) = self.framework().map(|own| own.wire_id.to_string()) else { return };
        let (mut assignments, mut usable) = (Vec::new(), BTreeMap::new());
        for (task, report) in reports {
            let (progress, answer) =
                (report.progress, self.answer_slot(agent, &report, &mut usable));
            let (indexes, next) = match answer {
                _ if progress.is_closed => (Vec::new(), Next::Closed),
                Some(answer) => answer,
                None => (Vec::new(), Next::Close),
            };
            let position = progress.position.saturating_add(progress.queued).saturating_add(1);
            assignments.push(Assignment {
                task,
                position,
                indexes,
                next,
                recorded: Some(progress.position),
            });
        }
        self.host.order(agent, Order::AssignSlots { framework, assignments });
    }

    /// Returns the indexes that a slot lacks and what follows them, or `None` if it must close. `usable` caches
    /// [`Self::may_use`].
    fn answer_slot(
        &mut self,
        agent: AgentId,
        Report { task, progress, earlier }: &Report,
        usable: &mut BTreeMap<(JobName, u64), Use>,
    ) -> Option<(Vec<u32>, Next)> {
        let (latest, now) = (self.latest(&task.as_str().into())?, self.now());
        let is_current = progress.position >= latest.position() && !latest.is_closed();
        (latest.attempt.agent == agent && is_current).then_some(())?;
        let started_at = Time(now.0.saturating_sub(progress.elapsed_ms));
        let mut advance = latest.advance((progress.position, progress.queued), started_at, earlier);
        advance.is_closed = progress.is_closed;

        let key = (latest.job.name.clone(), latest.run.number);
        let usable = *usable.entry(key).or_insert_with(|| self.may_use(&latest));
        let opened_at = latest.attempt.slot.as_ref().map_or(now, |it| it.opened_at);
        let is_in_turn = usable == Use::Turns && now.since_ms(opened_at) < TURN_MS;
        let known = self.scheduler.state.task(self.host.view().cluster, &advance.task);
        let continues = (usable == Use::Free || is_in_turn)
            && known.is_some_and(|it| it.kill.is_none())
            && !advance.is_closed
            && !advance.is_ahead;
        let mut answer = None;
        if continues {
            let kept = &latest.queued()[advance.started.len()..];
            let wanted = (progress.wanted.min(QUEUED_MAX) as usize).saturating_sub(kept.len());
            let next;
            (advance.queued, next) = share(latest.run, wanted);
            let lacking = kept.iter().skip(progress.queued as usize).chain(&advance.queued);
            answer = Some((lacking.copied().collect(), next));
        }
        let is_news = !advance.started.is_empty()
            || !advance.queued.is_empty() && !crate::planted("SlotAssignedUncommitted");
        if is_news || advance.is_closed || advance.is_ahead && !latest.run.is_interrupted {
            let event = latest.event(advance);
            self.record(&event);
        }
        answer
    }

    /// Returns whether the run's next indexes would get the resources that its tasks free on this agent.
    fn may_use(&self, &Latest { job, run, attempt }: &Latest<'_>) -> Use {
        let (state, view, agent) = (&self.scheduler.state, self.host.view(), attempt.agent);
        let is_preemptible = job.spec_of(run).policy.is_preemptible;
        let is_lent = |agent: &Agent| {
            agent.estimate.contains(&agent.used.filtered(|resource| resource.revocable))
        };
        let is_available = view.cluster.agents.get(&agent).is_some_and(|it| {
            it.is_active()
                && !crate::placement::is_overdrawn(state, &job.spec_of(run).task.needs.role, it)
        }) && !state.faults.contains_key(&agent)
            && !maintenance_period(view, agent).is_some_and(|it| it.contains(&view.now))
            && !self.scheduler.failures.exclusions(job, view.now).iter().any(|it| it.0 == agent);
        // Retries go first, except on the agent where they failed, and so do the tasks of earlier runs.
        let mut due = crate::jobs::due_retries(run, view.now);
        let is_next = !due.any(|it| !it.is_unstarted() && it.agent != agent)
            && crate::jobs::head(job, view.now).is_none_or(|it| it.number >= run.number);
        if !is_available
            || is_preemptible
                && !view.cluster.agents.get(&agent).is_some_and(|agent| is_lent(agent))
            || !is_next
            || run.stopping.is_some()
            || run.is_interrupted
            || run.running.len() > job.parallelism_of(run)
            || self.is_contested(&Workload::Job(job.name.clone()), agent, is_preemptible)
        {
            return Use::None;
        }
        let mut others =
            view.cluster.frameworks.values().filter(|it| Some(it.id) != state.framework);
        let is_shared = others.any(|it| {
            it.session().is_some() && it.description.roles.iter().any(|role| it.wants(role))
        });
        if is_shared { Use::Turns } else { Use::Free }
    }

    /// Records the last progress of a task that has terminated. Returns `None` if its latest attempt is still to be
    /// ended with `status`.
    pub(super) fn end_slot(&mut self, task: &TaskId, status: &Status) -> Option<()> {
        let (latest, now) = (self.latest(task).filter(|it| it.run.count > 1)?, self.now());
        let view = self.host.view();
        let position = view.wire.slot_position(status);
        let reported = view.wire.accounting(status);
        let advance =
            latest.advance((position.unwrap_or(0), 0), now, &reported.unwrap_or_default().earlier);
        let (is_ahead, attempt) = (advance.is_ahead, latest.attempt.clone());
        if !is_ahead && attempt.open_slot().is_none() {
            return None;
        }
        let (job, run) = (latest.job.name.clone(), latest.run.number);
        let is_stopping = latest.run.stopping.is_some();
        let event = latest.event(Advance { is_closed: true, ..advance });
        self.record(&event);
        if is_ahead {
            // The status is about a later index than any that this history has.
            let message = "Succeeded before the restore";
            let finished =
                Status::by_master(TaskState::Finished, Reason::RECONCILIATION, message, now);
            self.end_attempt(task, &finished);
            return Some(());
        }
        position.is_none().then_some(())?;
        self.end_attempt(task, status);
        if !is_stopping {
            self.end_queued((&job, run), &attempt, status);
        }
        Some(())
    }

    /// Ends the indexes that were queued in a slot which is lost. They may have run, so each counts as an attempt.
    fn end_queued(&mut self, (job, run): (&JobName, u64), latest: &Attempt, status: &Status) {
        let cause = status.message.as_deref().unwrap_or("no cause is known");
        let message = format!("It may have run in task {}, which was lost: {cause}", latest.task);
        let state = if status.state.is_terminal() { TaskState::Gone } else { status.state };
        let reason =
            status.reason.filter(|reason| *reason == PREEMPTED).unwrap_or(Reason::RECONCILIATION);
        let lost = Status::by_master(state, reason, &message, self.now());
        for index in latest.slot.iter().flat_map(|it| &it.queued) {
            let attempt = Attempt {
                launched_at: latest.launched_at,
                end: None,
                is_evacuated: latest.is_evacuated,
                ..Attempt::unstarted(&latest.task, latest.agent, *index)
            };
            let task = attempt.task.clone();
            self.record(&Event::AttemptLaunched {
                job: job.clone(),
                run,
                attempt,
                grounds: Vec::new(),
            });
            self.record_end(&task, &lost, true);
        }
    }

    fn latest(&self, task: &TaskId) -> Option<Latest<'_>> {
        let state = &self.scheduler.state;
        let Owner::Attempt(name, number, index) = state.owners.get(task)? else { return None };
        let job = state.jobs.get(name)?;
        let run = job.active.get(number)?;
        Some(Latest { job, run, attempt: run.running.get(index)? })
    }
}

/// How a run may use the resources of its tasks on one agent for further indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    Free,
    /// For [`TURN_MS`] per task.
    Turns,
    None,
}

/// Returns at most `wanted` indexes for one slot, and whether others remain. The last ones are spread over all slots.
fn share(run: &Run, wanted: usize) -> (Vec<u32>, Next) {
    let fresh = run.fresh_count() as usize;
    let first = run.unstarted().take(QUEUED_MAX as usize + 1);
    let left = if fresh > QUEUED_MAX as usize { fresh } else { first.count() };
    let count = wanted.min(left.div_ceil(run.running.len().max(1)));
    (run.unstarted().take(count).collect(), if count < left { Next::Wait } else { Next::Exit })
}

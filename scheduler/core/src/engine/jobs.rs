//! Executes the plan of a job, and records the launches and ends of its tasks.

use std::collections::BTreeSet;

use platform_state::namespaces::prefix_of_job;
use statemachine::offer::{Offer, Operation};
use statemachine::{AgentId, Reason, Status, TaskId, TaskState};
use task_orders::Order;
use task_slots::Removal;

use super::Step;
use super::updates::truncated;
use crate::event::Event;
use crate::host::JobLaunch;
use crate::jobs::{
    Command, Ending, check_round, demand, end_of, gang_attempt, head, is_displaced, next_attempt,
    plan,
};
use crate::model::{Attempt, DISK_LIMIT, EndCause, JobName, Owner, Verdict, Workload};
use crate::placement::{Allocation, evacuation_of};
use crate::volumes::group::resources_on;
use crate::volumes::newest;
use crate::volumes::restore::{lost_end, stray_attempts};
use crate::volumes::users::group_records;

impl Step<'_> {
    pub(super) fn supervise_job(&mut self, name: &JobName) {
        let (id, view) = (Workload::Job(name.clone()), self.host.view());
        let state = &self.scheduler.state;
        let job = state.jobs.get(name);
        let plan = job.map_or_default(|it| plan(state, view, it));
        if plan.events.is_empty() {
            let (mut launch, mut wake) = (job.and_then(|it| demand(state, view, it)), plan.wake);
            if let Some((job, demand)) = job.zip(launch.as_mut()) {
                self.steer(&id, demand);
                for (agent, until) in self.scheduler.failures.exclusions(job, view.now) {
                    demand.avoidance.excluded.insert(agent);
                    wake = Some(wake.map_or(until, |it| it.min(until)));
                }
                for (agent, until) in self.scheduler.failures.disk_pauses(job, view.now) {
                    demand.avoidance.full.insert(agent);
                    wake = Some(wake.map_or(until, |it| it.min(until)));
                }
            }
            let (now, job) = (view.now, job.cloned());
            if let Some((job, demand)) = job.zip(launch.take_if(|it| it.site.is_some()))
                && let Some(run) = head(&job, now)
            {
                let recheck;
                (launch, recheck) =
                    self.provide_volumes((&job.spec_of(run).task, job.author_of(run)), demand);
                wake = wake.into_iter().chain(recheck).min();
            }
            self.scheduler.agenda.set_waiting(&id, launch.map(|it| (None, it)), now);
            self.scheduler.agenda.set_timer(&id, wake);
        }
        for event in &plan.events {
            if matches!(event, Event::JobTerminated { .. }) {
                self.remove_sandboxes(name);
            }
            self.record(event);
        }
        // The master delivers the kill of an abandoned task if its agent returns.
        for task in plan.kill.iter().chain(&plan.abandon) {
            self.kill(task);
        }
        for task in &plan.abandon {
            let message = "Its agent is unreachable";
            let status = Status::by_master(
                TaskState::Unreachable,
                Reason::AGENT_REMOVED,
                message,
                self.now(),
            );
            self.end_attempt(task, &status);
        }
    }

    /// Asks the agents to delete the sandboxes of a removed job. Chronos's clients may still read those of theirs.
    fn remove_sandboxes(&mut self, name: &JobName) -> Option<()> {
        let state = &self.scheduler.state;
        let (own, job) = (self.framework()?, state.jobs.get(name)?);
        job.spec.definition.is_empty().then_some(())?;
        let mut agents = BTreeSet::new();
        for run in
            job.history.iter().cloned().chain(job.archive.values().filter_map(|run| run.open()))
        {
            agents.extend(run.trail.agents());
        }
        let removal = Removal { job: name.to_string(), at_ms: self.now().0 };
        let order = Order::RemoveJob { framework: own.wire_id.to_string(), removal };
        for agent in agents {
            self.host.order(agent, order.clone());
        }
        Some(())
    }

    /// Kills the tasks from before a restore that a request to stop a job or a run covers.
    pub(super) fn stop_strays(&mut self, command: &Command) {
        let (job, number) = match command {
            Command::Stop(job) => (job, None),
            Command::StopRun { job, run } => (job, Some(*run)),
            _ => return,
        };
        let all = stray_attempts(&self.scheduler.state, self.host.view().cluster, job);
        let covered = all.filter(|(_, run)| number.is_none_or(|it| it == *run));
        for task in covered.map(|(task, _)| task.clone()).collect::<Vec<_>>() {
            self.kill(&task);
        }
    }

    /// Records a job's next attempt. Returns its task, and its operation or why the definition is unusable.
    pub(super) fn prepare_attempt(
        &mut self,
        offer: &Offer,
        name: &JobName,
        allocation: &Allocation,
        grounds: Vec<crate::model::Criterion>,
    ) -> Option<(TaskId, Result<Operation, String>)> {
        let (gang, view) = (self.scheduler.agenda.formations.get(name), self.host.view());
        let place = (gang.map_or(0, |gang| gang.launched), offer.agent);
        let (run, attempt, operation) = self.render_attempt(name, place, allocation, |launch| {
            launch.run.round().map_or(Ok(()), |round| check_round(launch.spec(), round))?;
            view.wire.launch_job(view.cluster, launch)
        })?;
        if let Some(gang) = self.scheduler.agenda.formations.get_mut(name) {
            gang.launched += 1;
        } else if self.awaits_hooks() {
            return None;
        }
        let task = attempt.task.clone();
        self.record(&Event::AttemptLaunched { job: name.clone(), run, attempt, grounds });
        Some((task, operation))
    }

    /// Renders a job's next attempt, or that of a rank in its gang. Returns the number of its run too.
    pub(super) fn render_attempt<R>(
        &self,
        name: &JobName,
        (rank, agent): (u32, AgentId),
        allocation: &Allocation,
        render: impl FnOnce(&JobLaunch<'_>) -> R,
    ) -> Option<(u64, Attempt, R)> {
        let framework = self.scheduler.state.framework?;
        let (job, view) = (self.scheduler.state.jobs.get(name)?, self.host.view());
        let gang_port = self.scheduler.agenda.formations.get(name).and_then(|gang| gang.port);
        let (run, attempt, peers, may_be_slot) =
            if let Some(gang) = self.scheduler.agenda.formations.get(name) {
                let run = job.active.get(&gang.run)?;
                let attempt = gang_attempt(job, run, (rank, agent), view.now);
                (run.clone(), attempt, &gang.peers[..], false)
            } else {
                let (run, attempt) = next_attempt(job, agent, view.now)?;
                let may_be_slot = Self::may_be_slot(job, &run, &attempt);
                (run, attempt, &[][..], may_be_slot)
            };
        let (state, template) = (&self.scheduler.state, &job.spec_of(&run).task.template);
        let places = group_records(state, template).map(crate::model::VolumeRecord::place);
        let launch = JobLaunch {
            framework,
            substitute_user: view.substitute_user(Some(framework)),
            job,
            namespace_created: prefix_of_job(name)
                .and_then(|it| self.scheduler.state.platform.namespaces.created_at(it)),
            run: &run,
            attempt: &attempt,
            generations: &newest::required(state, places),
            group_volumes: &resources_on((state, view.cluster), template, attempt.agent),
            may_be_slot,
            resources: allocation.tasks.first()?,
            peers,
            gang_port,
        };
        let rendered = render(&launch);
        Some((run.number, attempt, rendered))
    }

    /// Records the end of a task if it belongs to a job.
    pub(super) fn end_attempt(&mut self, task: &TaskId, status: &Status) -> Option<()> {
        if status.is_lost_to_maintenance()
            && let Some(Owner::Attempt(job, run, index)) =
                self.scheduler.state.owners.get(task).cloned()
        {
            let agent = self.scheduler.state.find_attempt(task).map(|found| found.0);
            let cause = agent.and_then(|agent| evacuation_of(self.host.view(), agent));
            self.record(&Event::AttemptEvacuated { job, run, index, task: task.clone(), cause });
        }
        if self.end_slot(task, status).is_some() {
            return Some(());
        }
        self.record_end(task, status, false)
    }

    /// Records the end of a task's latest attempt, which `is_in_doubt` if it may never have started.
    pub(super) fn record_end(
        &mut self,
        task: &TaskId,
        status: &Status,
        is_in_doubt: bool,
    ) -> Option<()> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let Owner::Attempt(name, number, index) = state.owners.get(task)?.clone() else {
            return None;
        };
        let job = state.jobs.get(&name)?;
        let run = job.active.get(&number)?;
        let attempt = run.running.get(&index).filter(|_| run.gang_end(index).is_none())?;
        let reported = view.wire.accounting(status).unwrap_or_default();
        let ending = Ending {
            cause: EndCause::of(status),
            exit_code: reported.exit_code,
            at: lost_end(state, attempt.launched_at, status).unwrap_or(view.now),
            state: status.state,
            reason: status.reason,
            message: truncated(status.message.as_deref().unwrap_or_default()),
            is_drained: view
                .cluster
                .agents
                .get(&attempt.agent)
                .is_some_and(|it| it.drain.is_some()),
        };
        let (spec, task) = (job.spec_of(run), task.clone());
        let mut end = end_of(spec, run, attempt, ending, self.scheduler.options.failure_retry_ms);
        (end.exit_code, end.usage, end.is_in_doubt) =
            (reported.exit_code, reported.usage, is_in_doubt);
        if (status.state, status.reason) == (TaskState::Dropped, Some(DISK_LIMIT))
            && run.stopping.is_none()
        {
            (end.verdict, end.awaits_disk) = (Verdict::Displaced, true);
        }
        if !spec.policy.is_gang {
            self.record(&Event::AttemptEnded { job: name, run: number, index, task, end });
            return Some(());
        }
        if end.verdict != Verdict::Succeeded && crate::jobs::is_complete(spec, run) {
            (end.verdict, end.message) =
                (Verdict::Succeeded, "Stopped after rank 0 of its gang had succeeded".into());
        }
        if end.verdict != Verdict::Succeeded && run.stopping.is_none() && is_displaced(state, run) {
            end.verdict = Verdict::Displaced;
        }
        self.record(&Event::GangTaskEnded { job: name, run: number, index, task, end });
        Some(())
    }
}

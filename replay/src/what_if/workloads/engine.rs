//! Runs the real scheduler on the recorded requests. Its tasks start at once, and end after their recorded times.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_core::model::{Owner, PREEMPTED, RunCause};
use scheduler_core::{Event, Options, Scheduler};
use statemachine::framework::Description;
use statemachine::task::{ExecutorEnded, TaskUpdated};
use statemachine::{
    AgentId, FrameworkId, Reason, Source, State, Status, TaskKey, TaskState, Time, UpdateId, apply,
};
use task_orders::Notice;

use super::durations::Outcome;
use super::host::{Cluster, Leader, Outbox};
use super::ledger::Ledger;
use super::requests::{Counterparts, repeat};
use super::script::Script;
use super::wire::BareWire;

/// The number of steps at one moment, after which the rest waits for the next millisecond.
const STEPS_MAX: usize = 1000;

pub(crate) struct Engine<'a> {
    script: &'a Script,
    /// The number of requests that were repeated.
    position: usize,
    runs: Counterparts,
    wire: BareWire,
    outbox: Outbox,
    ends: BTreeMap<(Time, TaskKey), Outcome>,
    pub(crate) scheduler: Scheduler,
    pub(crate) ledger: Ledger,
    /// The agents that the journal lacks.
    pub(crate) added: Vec<AgentId>,
    /// The tasks of other frameworks that the scheduler has preempted.
    pub(crate) victims: Vec<TaskKey>,
    /// The launches of jobs without a recorded end.
    pub(crate) estimates: usize,
    /// Why recorded requests could not be repeated.
    pub(crate) rejections: Vec<String>,
}

impl<'a> Engine<'a> {
    /// Continues from the start of a period, as a framework that subscribes when it really did.
    pub(crate) fn new(
        script: &'a Script,
        cluster: &State,
        framework: FrameworkId,
        description: Description,
    ) -> Self {
        let mut state = script.start.clone();
        state.framework = Some(framework);
        // No emulated agent would finish a transfer.
        drop(std::mem::take(&mut state.platform.backups));
        let mut outbox = Outbox::default();
        for task in cluster.tasks_of(framework).filter(|task| task.holds()) {
            if task.kill.is_some() { &mut outbox.killed } else { &mut outbox.launched }
                .push(task.key.clone());
        }
        Self {
            script,
            position: 0,
            runs: script.initial_runs.clone(),
            wire: BareWire(description),
            outbox,
            ends: BTreeMap::new(),
            ledger: Ledger::new(&state, cluster.cluster.now),
            scheduler: Scheduler::new(state, Options::default()),
            added: Vec::new(),
            victims: Vec::new(),
            estimates: 0,
            rejections: Vec::new(),
        }
    }

    /// Does what is due, until the scheduler is idle. Returns whether a task was launched or killed.
    pub(crate) fn advance(&mut self, cluster: &mut Cluster<'_>) -> bool {
        let (script, now) = (self.script, cluster.now);
        while let Some(due) = self.ends.first_entry().filter(|first| first.key().0 <= now) {
            let ((_, key), Outcome { failure, .. }) = due.remove_entry();
            let state = if failure.is_some() { TaskState::Failed } else { TaskState::Finished };
            self.report(cluster, &key, state, failure.as_deref().unwrap_or_default());
        }
        while let Some((_, request)) =
            script.requests.get(self.position).filter(|(at, _)| *at <= now)
        {
            let mut host = Leader { cluster, wire: &self.wire, outbox: &mut self.outbox };
            self.rejections.extend(
                repeat(&mut self.scheduler, &mut host, &mut self.runs, request)
                    .err()
                    .map(|cause| cause.to_string()),
            );
            self.position += 1;
        }
        self.join_network(cluster);
        let mut has_acted = false;
        for _ in 0..STEPS_MAX {
            self.scheduler.step(&mut Leader {
                cluster,
                wire: &self.wire,
                outbox: &mut self.outbox,
            });
            has_acted |= !self.outbox.launched.is_empty() || !self.outbox.killed.is_empty();
            for task in self
                .outbox
                .launched
                .iter()
                .chain(&self.outbox.killed)
                .filter_map(|key| cluster.state.tasks.get(key))
            {
                self.ledger.note_resources(&task.key.task, &task.resources);
            }
            self.follow_events(now);
            self.emulate_agents(cluster);
            if !self.scheduler.is_due(cluster.state, now) {
                break;
            }
        }
        self.ledger.end_entry(now);
        has_acted
    }

    /// Returns when a task ends or a timer fires next.
    pub(crate) fn next_wake(&self, cluster: &State, now: Time) -> Option<Time> {
        let end = self.ends.keys().next().map(|(at, _)| *at);
        let times =
            [end, self.scheduler.next_timer(), self.scheduler.is_due(cluster, now).then_some(now)];
        Some(times.into_iter().flatten().min()?.max(now.after_ms(1)))
    }

    /// Returns whether a running task will end, and so may let a queued one start.
    pub(crate) fn expects_ends(&self) -> bool {
        !self.ends.is_empty()
    }

    /// Returns whether the scheduler has a role that is not suppressed.
    pub(crate) fn wants_offers(&self, cluster: &State) -> bool {
        let own = self.scheduler.state().framework.and_then(|id| cluster.frameworks.get(&id));
        own.is_some_and(|own| own.description.roles.iter().any(|role| own.wants(role)))
    }

    /// Ends the tasks on an agent that is about to leave. They start again elsewhere, without using a retry.
    pub(crate) fn evacuate(&mut self, cluster: &mut Cluster<'_>, agent: AgentId) {
        let tasks = cluster.state.agents.get(&agent).map_or_default(|agent| agent.tasks.clone());
        for key in tasks {
            if Some(key.framework) == self.scheduler.state().framework {
                let status = Status::by_master(TaskState::Killed, PREEMPTED, "", cluster.now);
                self.update(cluster, &key, status);
            }
        }
    }

    /// Puts the added agents on the cluster network, once a recorded one is. Placement does not read their subnets.
    fn join_network(&mut self, cluster: &mut Cluster<'_>) -> Option<()> {
        let (hosts, first) = (&self.scheduler.state().platform.network.hosts, self.added.first()?);
        let host = hosts.values().next().filter(|_| !hosts.contains_key(first))?.clone();
        let mut leader = Leader { cluster, wire: &self.wire, outbox: &mut self.outbox };
        for agent in &self.added {
            let joined = platform_state::network::Event::SubnetAssigned {
                agent: *agent,
                host: host.clone(),
            };
            self.scheduler
                .assume(&mut leader, &Event::Platform(platform_state::Event::Network(joined)));
        }
        Some(())
    }

    fn follow_events(&mut self, now: Time) {
        for event in std::mem::take(&mut self.outbox.events) {
            self.ledger.note(now, &event);
            if let Event::RunCreated {
                job,
                run,
                cause: RunCause::Schedule | RunCause::Parents,
                ..
            } = event
            {
                let created = self.ledger.state.jobs.get(&job).and_then(|job| job.active.get(&run));
                match created.and_then(|created| self.script.durations.counterpart(&job, created)) {
                    Some(id) => self.runs.insert((job, run), id),
                    None => self.runs.remove(&(job, run)),
                };
            }
        }
    }

    fn emulate_agents(&mut self, cluster: &mut Cluster<'_>) {
        let own = self.scheduler.state().framework;
        for key in std::mem::take(&mut self.outbox.launched) {
            self.report(cluster, &key, TaskState::Running, "");
            self.plan_end(key);
        }
        for key in std::mem::take(&mut self.outbox.killed) {
            if Some(key.framework) == own {
                self.report(cluster, &key, TaskState::Killed, "");
            } else {
                self.victims.push(key);
            }
        }
        for (agent, verdict) in std::mem::take(&mut self.outbox.verdicts) {
            let framework = own
                .and_then(|id| cluster.state.frameworks.get(&id))
                .map(|own| own.wire_id.to_string());
            if let Some((framework, session)) =
                framework.zip(cluster.state.agents.get(&agent).and_then(|agent| agent.session()))
            {
                self.scheduler.receive(
                    cluster.state,
                    agent,
                    session,
                    Notice::Prepared { framework, verdict },
                );
            }
        }
    }

    fn plan_end(&mut self, key: TaskKey) -> Option<()> {
        let (state, durations) = (self.scheduler.state(), &self.script.durations);
        let (launched_at, outcome) =
            if let Owner::Attempt(job, run, index) = state.owners.get(&key.task)? {
                let attempt = state.jobs.get(job)?.active.get(run)?.running.get(index)?;
                let outcome =
                    durations.outcome(job, self.runs.get(&(job.clone(), *run)).copied(), attempt);
                self.estimates +=
                    usize::from(outcome.as_ref().is_none_or(|outcome| outcome.is_estimate));
                (attempt.launched_at, outcome?)
            } else {
                let (service, instance) = state.instance_of(&key.task)?;
                let after_ms = *durations
                    .lifetimes
                    .get(&(service.id.clone(), service.version_of(instance).spec.fingerprint))?;
                (instance.launched_at, Outcome { after_ms, failure: None, is_estimate: false })
            };
        self.ends.insert((launched_at.after_ms(outcome.after_ms.max(1)), key), outcome);
        Some(())
    }

    /// Sends an update as the task's agent.
    fn report(
        &mut self,
        cluster: &mut Cluster<'_>,
        key: &TaskKey,
        state: TaskState,
        message: &str,
    ) {
        self.outbox.draws += 1;
        let is_victim =
            state == TaskState::Killed && self.scheduler.state().victims.contains_key(key);
        let status = Status {
            source: Source::Executor,
            reason: is_victim.then_some(PREEMPTED),
            healthy: (state == TaskState::Running).then_some(true),
            update: Some(UpdateId(u128::from(self.outbox.draws).to_le_bytes())),
            ..Status::by_master(state, Reason::RECONCILIATION, message, cluster.now)
        };
        self.update(cluster, key, status);
    }

    fn update(&mut self, cluster: &mut Cluster<'_>, key: &TaskKey, status: Status) {
        let Some(task) = cluster.state.tasks.get(key).filter(|task| !task.state.is_terminal())
        else {
            return;
        };
        // Only a pod from before the period has an executor.
        let executors = cluster.state.executors_on(task.agent).filter(|executor| {
            status.state.is_terminal()
                && executor.key.framework == key.framework
                && task.executor.as_ref() == Some(&executor.key.executor)
        });
        let mut events: Vec<statemachine::Event> = executors
            .map(|executor| ExecutorEnded { key: executor.key.clone(), status: 0 }.into())
            .collect();
        events.insert(
            0,
            TaskUpdated { key: key.clone(), latest: status.state, status: Arc::new(status) }.into(),
        );
        for event in &events {
            apply(cluster.state, cluster.now, event, &mut Vec::new());
        }
        self.scheduler.observe(cluster.state, &events);
    }
}

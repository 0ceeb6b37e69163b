//! No satisfiable work starves, backfill delays nothing, and no gang runs in part.
//!
//! The checks count resources themselves, and do not use the scheduler's placement code.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::model::{
    Amounts, Attempt, CapacityHold, Job, JobName, JobSpec, JobTask, Owner, Run, Verdict, Workload,
};
use scheduler_core::{Event, State};
use statemachine::agent::Agent;
use statemachine::resources::{Name, Resources, Scalar, amount_of};
use statemachine::{AgentId, TaskState, Time};
use task_preparation::Policy;

use super::larger_roles::must_bind;
use super::{Violation, require};

/// Each other job takes a turn, and a hold can move, but waiting work is not overtaken this often on every agent.
const OVERTAKINGS_MAX: usize = 10;
/// How long a hold may await the tasks of other frameworks, which these checks assume to stay.
const PATIENCE_MS: u64 = 30_000;
/// The documented wait of work that would take its role past a larger one.
const OVERSHOOT_DELAY_MS: u64 = 10_000;
const BACKFILL: &str = "backfill delays nothing";
const GANG: &str = "no gang runs in part";

/// The cluster's states before and after an entry.
type Clusters<'a> = [&'a statemachine::State; 2];

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// How often each waiting job was overtaken on each agent that could take it.
    overtaken: BTreeMap<JobName, BTreeMap<AgentId, usize>>,
    /// The workloads whose hold has ended in this entry. A later hold does not bind them.
    released: BTreeSet<Workload>,
    /// The time of the latest event about each workload.
    changed_at: BTreeMap<Workload, Time>,
}

impl Queue {
    /// Checks an event against the scheduler's state before it.
    pub(super) fn event(
        &mut self,
        state: &State,
        clusters: Clusters<'_>,
        at: Time,
        event: &Event,
    ) -> Result<(), Violation> {
        self.changed_at.extend(event.workload().map(|workload| (workload, at)));
        match event {
            Event::CapacityReleased { workload } => self.released.extend([workload.clone()]),
            Event::CapacityHeld { workload, hold } => {
                let earlier = state.holds.get(workload);
                let earlier = earlier.filter(|it| !hold.is_restart && !it.agents.is_empty());
                let promised = earlier.and_then(|it| it.start).map(|it| it.max(at));
                let is_kept = promised.is_none_or(|it| hold.start.is_some_and(|start| start <= it));
                return require(is_kept, BACKFILL, || format!("{hold:?} follows {earlier:?}"));
            }
            // The indexes of a lost task slot are recorded with its earlier start, and take no capacity.
            Event::AttemptLaunched { job, run, attempt, .. } if attempt.launched_at == at => {
                let Some(spec) = state.spec_of_run(job, *run) else { return Ok(()) };
                self.overtaken.remove(job);
                if !self.released.contains(&Workload::Job(job.clone())) {
                    backfilled((state, clusters), at, (job, spec), attempt, &self.changed_at)?;
                }
                return self.overtook((state, clusters), at, (job, spec), attempt);
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the states after an entry.
    pub(super) fn entry(
        &mut self,
        state: &State,
        cluster: &statemachine::State,
    ) -> Result<(), Violation> {
        self.released.clear();
        let now = cluster.cluster.now;
        self.overtaken.retain(|it, _| state.jobs.get(it).is_some_and(|it| head(it, now).is_some()));
        state.jobs.values().try_for_each(|job| gangs(state, cluster, job))
    }

    fn overtook(
        &mut self,
        (state, clusters): (&State, Clusters<'_>),
        at: Time,
        (name, launched): (&JobName, &JobSpec),
        attempt: &Attempt,
    ) -> Result<(), Violation> {
        let (cluster, agent) = (clusters[1], attempt.agent);
        // Backfill and the small tasks that fit beside a hold delay nothing. The allocator enforces guarantees.
        if launched.time_limit_ms.is_some()
            || taken(state, cluster, launched, attempt).cpus.0 < 1000
            || !cluster.quotas.is_empty()
        {
            return Ok(());
        }
        // A job that waits for its own task from before a restore does not wait for capacity.
        let wants_capacity = |it: &Job| lost_runs(state, cluster, it) < it.spec.concurrency();
        for job in state.jobs.values().filter(|it| it.name != *name && wants_capacity(it)) {
            // A retry can avoid the agents where it failed.
            let Some(run) = head(job, at).filter(|it| it.retries.is_empty()) else { continue };
            let spec = job.spec_of(run);
            let places = places(state, clusters, spec);
            let is_satisfiable = places.values().sum::<i64>() >= together(spec);
            // A job that has tasks can first wait, before it takes its role past another.
            let changed_at = self.changed_at.get(&Workload::Job(job.name.clone()));
            let may_overshoot = spec.task.needs.role != launched.task.needs.role
                && cpus_in_use(job) > 0
                && changed_at.is_some_and(|changed| at.since_ms(*changed) < OVERSHOOT_DELAY_MS);
            // A preemptible job has agreed to wait for all other jobs.
            let competes = cpus_of(spec) > 0
                && (launched.policy.is_preemptible || !spec.policy.is_preemptible);
            if spec.task.priority < launched.task.priority
                || spec.task.priority == launched.task.priority
                    && cpus_in_use(job) > state.jobs.get(name).map_or(0, |it| cpus_in_use(it))
                || !places.contains_key(&agent)
                || !is_satisfiable
                || !competes
                || may_overshoot
                || at.since_ms(run.due) < PATIENCE_MS && holds_another(state, job, agent)
            {
                continue;
            }
            let counts = self.overtaken.entry(job.name.clone()).or_default();
            *counts.entry(agent).or_default() += 1;
            let is_spared = |it: &AgentId| counts.get(it).is_none_or(|it| *it < OVERTAKINGS_MAX);
            require(places.keys().any(is_spared), "no satisfiable work starves", || {
                format!(
                    "job {} was overtaken on each agent that could take it: {counts:?}",
                    job.name
                )
            })?;
        }
        Ok(())
    }
}

fn holds_another(state: &State, job: &Job, agent: AgentId) -> bool {
    let hold = state.holds.get(&Workload::Job(job.name.clone()));
    hold.is_some_and(|it| !it.agents.is_empty() && !it.agents.contains_key(&agent))
}

/// Returns the oldest run that may start a task now.
fn head(job: &Job, now: Time) -> Option<&Run> {
    job.active.values().take(job.spec.concurrency()).map(AsRef::as_ref).find(|run| {
        let has_task = run.fresh_count() > 0 || run.retries.keys().any(|(due, _)| *due <= now);
        let has_room =
            run.running.len() < run.parallelism.unwrap_or(job.spec_of(run).parallelism) as usize;
        has_task && has_room && run.stopping.is_none() && !run.is_interrupted
    })
}

/// Counts the runs of a job that have a live task of which the job has no record.
fn lost_runs(state: &State, cluster: &statemachine::State, job: &Job) -> usize {
    let attempts = || job.active.values().flat_map(|run| run.running.values());
    let lost = cluster.tasks.values().filter(|task| {
        state.restored_at.is_some()
            && Some(task.key.framework) == state.framework
            && !task.state.is_terminal()
            && task.state != TaskState::Unreachable
            && attempts().all(|attempt| attempt.task != task.key.task)
    });
    let ids = lost.filter_map(|task| JobTask::parse(&task.key.task));
    let own = ids.filter(|id| *id.job == *job.name).filter(|id| {
        Some(id.due) < state.restored_at || state.early_runs.contains(&(job.name.clone(), id.due))
    });
    own.map(|id| id.run).collect::<BTreeSet<_>>().len()
}

/// Returns whether a run would fit once the tasks of all jobs have ended.
pub fn is_satisfiable(state: &State, cluster: &statemachine::State, spec: &JobSpec) -> bool {
    places(state, [cluster, cluster], spec).values().sum::<i64>() >= together(spec)
}

fn together(spec: &JobSpec) -> i64 {
    if spec.policy.is_gang { spec.count.into() } else { 1 }
}

fn cpus_of(spec: &JobSpec) -> i64 {
    spec.task.needs.total().cpus.0
}

fn cpus_in_use(job: &Job) -> i64 {
    job.started()
        .map(|run| {
            (run.running.len() as i64 - run.gang_ends.len() as i64) * cpus_of(job.spec_of(run))
        })
        .sum()
}

fn unreserved_cpus(resources: &Resources) -> i64 {
    unreserved(resources, &Name::Cpus)
}

/// Sums the thousandths of a resource that are neither reserved nor revocable.
pub(super) fn unreserved(resources: &Resources, name: &Name) -> i64 {
    amount_of(resources.iter().filter(|it| !it.revocable && it.role().is_none()), name).0
}

/// Counts the tasks of a definition that fit on each usable agent beside everything but the tasks of jobs.
fn places(state: &State, clusters: Clusters<'_>, spec: &JobSpec) -> BTreeMap<AgentId, i64> {
    let copies = |cluster: &statemachine::State, id: &AgentId| {
        let agent = cluster.agents.get(id).filter(|it| {
            it.is_active()
                && it.connection.is_connected()
                && (!spec.policy.is_preemptible
                    || Policy(it.description.capabilities.0).extends_mesos())
                && !state.faults.contains_key(id)
                && cluster.unavailability(*id).is_none()
        })?;
        let tasks = agent.tasks.iter().filter_map(|it| cluster.tasks.get(it));
        let jobs = tasks.filter(|it| !it.state.is_terminal() && *it.role == *spec.task.needs.role);
        let freed: i64 = jobs.map(|it| unreserved_cpus(&it.resources)).sum();
        Some(
            (unreserved_cpus(&agent.total) - unreserved_cpus(&agent.used) + freed)
                / cpus_of(spec).max(1),
        )
    };
    let both = |id: &AgentId| Some((*id, copies(clusters[0], id)?.min(copies(clusters[1], id)?)));
    clusters[1].agents.keys().filter_map(both).filter(|(_, it)| *it > 0).collect()
}

/// Checks that a task on a held agent ends before the holder starts, or leaves it enough resources. It computes from the
/// tasks whether the hold binds another role, and ignores the hold's own list.
fn backfilled(
    (state, clusters): (&State, Clusters<'_>),
    at: Time,
    (name, spec): (&JobName, &JobSpec),
    attempt: &Attempt,
    changed_at: &BTreeMap<Workload, Time>,
) -> Result<(), Violation> {
    let Some(agent) = clusters[1].agents.get(&attempt.agent) else { return Ok(()) };
    for (holder, hold) in &state.holds {
        let Some(tasks) = hold.agents.get(&agent.id) else { continue };
        let role = &spec.task.needs.role;
        let waits_since =
            changed_at.get(holder).map_or(hold.since, |changed| hold.since.max(*changed));
        let is_overdue = at.since_ms(waits_since) >= OVERSHOOT_DELAY_MS;
        // Of two holders, only the later one yields.
        let holds_earlier = state
            .holds
            .get(&Workload::Job(name.clone()))
            .is_some_and(|own| own.since <= hold.since);
        let is_unbound = *role != hold.role
            && !hold.urgency.is_replacement
            && !hold.is_restart
            && (holds_earlier || !must_bind(state, hold, is_overdue, role, clusters));
        // Every hold binds a preemptible job.
        let has_precedence = !spec.policy.is_preemptible
            && (is_unbound || spec.task.priority > hold.urgency.priority);
        if *holder == Workload::Job(name.clone()) || has_precedence || ends_in_time(spec, at, hold)
        {
            continue;
        }
        for (resource, amount) in taken(state, clusters[1], spec, attempt).named() {
            let left = unreserved(&agent.total, &resource)
                - staying((state, clusters), agent, hold, &resource)
                - amount.0;
            require(left >= hold.amounts.get(&resource).0 * i64::from(*tasks), BACKFILL, || {
                format!(
                    "{} leaves {left} thousandths of {resource} for {holder}, with {hold:?}",
                    attempt.task
                )
            })?;
        }
    }
    Ok(())
}

/// Returns the resources of an attempt that other work could have used. No waiting job or hold counts on revocable CPUs.
fn taken(
    state: &State,
    cluster: &statemachine::State,
    spec: &JobSpec,
    attempt: &Attempt,
) -> Amounts {
    let needed = spec.task.needs.total();
    // A rejected launch leaves no task, and takes nothing.
    let is_revocable = spec.policy.is_preemptible
        && state
            .task(cluster, &attempt.task)
            .is_none_or(|task| task.resources.iter().any(|resource| resource.revocable));
    if is_revocable { Amounts { cpus: Scalar(0), ..needed } } else { needed }
}

fn ends_in_time(spec: &JobSpec, launched_at: Time, hold: &CapacityHold) -> bool {
    spec.time_limit_ms
        .zip(hold.start)
        .is_some_and(|(limit, start)| launched_at.after_ms(limit) <= start)
}

/// Sums a resource of an agent's tasks that may still run at the start of a hold.
fn staying(
    (state, clusters): (&State, Clusters<'_>),
    agent: &Agent,
    hold: &CapacityHold,
    name: &Name,
) -> i64 {
    let tasks = agent.tasks.iter().filter_map(|it| clusters[1].tasks.get(it));
    let staying = tasks.filter(|task| task.holds()).filter(|task| {
        let is_own = Some(task.key.framework) == state.framework;
        match state.owners.get(&task.key.task).filter(|_| is_own) {
            Some(Owner::Attempt(job, run, _)) => state
                .spec_of_run(job, *run)
                .is_some_and(|it| !ends_in_time(it, task.launched_at, hold)),
            // Others that this entry has launched may have come later.
            _ => clusters[0].tasks.contains_key(&task.key),
        }
    });
    staying.map(|it| unreserved(&it.resources, name)).sum()
}

/// Checks that all tasks of a gang were launched together, and that all are killed once one has failed.
fn gangs(state: &State, cluster: &statemachine::State, job: &Job) -> Result<(), Violation> {
    for run in job.started().filter(|it| job.spec_of(it).policy.is_gang && !it.running.is_empty()) {
        let launches: BTreeSet<_> =
            run.running.values().map(|it| (it.launched_at, it.number)).collect();
        require(run.running.len() == run.count as usize && launches.len() == 1, GANG, || {
            format!("job {} has {:?}", job.name, run.running)
        })?;
        let has_failed = run.gang_ends.iter().any(|(_, it)| it.verdict != Verdict::Succeeded);
        let mut tasks = run.running.values().filter_map(|it| state.task(cluster, &it.task));
        let survivor = tasks.find(|it| has_failed && !it.state.is_terminal() && it.kill.is_none());
        require(survivor.is_none(), GANG, || format!("{survivor:?} outlives {:?}", run.gang_ends))?;
    }
    Ok(())
}

//! Submits the work of tenants, answers the offers of their frameworks, and ends their tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_core::model::{JobSpec, Overlap, Parameters, Scale, Spec, Workload};
use scheduler_core::testing::{definition, job_spec, path, spec};
use scheduler_core::{jobs, services};
use statemachine::cluster::Weigh;
use statemachine::offer::{Accept, Decline, Offer, Operation};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::task::{Acknowledge, Task, Update};
use statemachine::testing::command_task;
use statemachine::{
    FrameworkId, OfferId, Reason, Reply, Source, Status, TaskKey, TaskState, Time, UpdateId,
};

use super::leader::{Cluster, Leader};
use super::mix::{Mix, Tenant, Work};
use super::undeclared;

/// More tasks than an array can finish.
const ARRAY_TASKS: u32 = 100_000;
/// The number of gangs that a tenant keeps waiting.
const QUEUED_GANGS: usize = 4;

pub(super) struct Tenants<'a> {
    mix: &'a Mix,
    pub(super) leader: Leader,
    /// The position in the mix of each tenant that has arrived.
    frameworks: BTreeMap<FrameworkId, usize>,
    workloads: BTreeMap<Workload, usize>,
    /// The tenant and the end of each running task.
    running: BTreeMap<TaskKey, (usize, Time)>,
    /// The tenant of each offer that a slow framework keeps, and when it answers.
    kept: BTreeMap<OfferId, (usize, Time)>,
}

impl<'a> Tenants<'a> {
    pub(super) fn new(mix: &'a Mix, seed: u64) -> Self {
        Self {
            mix,
            leader: Leader::new(mix, seed),
            frameworks: BTreeMap::new(),
            workloads: BTreeMap::new(),
            running: BTreeMap::new(),
            kept: BTreeMap::new(),
        }
    }

    /// Subscribes or defines the tenant at this position.
    pub(super) fn arrive(&mut self, position: usize) -> Result<(), String> {
        let (tenant, name) = (self.mix.tenants[position], format!("tenant{position}"));
        self.leader
            .call(Weigh { weights: vec![(tenant.role.into(), u64::from(tenant.weight) * 1000)] })?;
        if let Some(cpus) = tenant.limit {
            let limits = [(Name::Cpus, Scalar(i64::from(cpus) * 1000))].into();
            let quotas = vec![(tenant.role.into(), Quota { limits, ..Quota::default() })];
            self.leader.call(SetQuotas { quotas, force: false, before: Before::Any })?;
        }
        undeclared::deploy(&mut self.leader, &tenant)?;
        match tenant.work {
            Work::Framework => {
                let subscribe = self.leader.cluster.world.subscription(None, &[tenant.role]);
                if let Reply::Subscribed(id, _) = self.leader.call(subscribe)? {
                    self.frameworks.insert(id, position);
                }
            }
            Work::Service(instances) => {
                let defined = vec![definition(&name, task_of(&tenant), Scale::Count(instances))];
                let command = services::Command::Change(services::Change {
                    services: defined,
                    ..services::Change::default()
                });
                self.leader
                    .scheduler
                    .decide(&mut self.leader.cluster, &command)
                    .map_err(|error| error.to_string())?;
                self.workloads.insert(Workload::Service(path(&name)), position);
            }
            Work::Array | Work::Gangs(_) => {
                let defined = vec![(name.as_str().into(), Arc::new(job_of(&tenant)))];
                self.request(&jobs::Command::Change { defined, deleted: Vec::new() })?;
                self.workloads.insert(Workload::Job(name.into()), position);
            }
        }
        Ok(())
    }

    /// Makes the calls that are due, and lets the leader react to each.
    pub(super) fn act(&mut self) -> Result<(), String> {
        for job in self.leader.scheduler.state().jobs.clone().values() {
            if job.active.is_empty() || job.spec.policy.is_gang && job.queued_count() < QUEUED_GANGS
            {
                self.request(&jobs::Command::Start {
                    job: job.name.clone(),
                    arguments: None,
                    parameters: Parameters::new(),
                })?;
                self.leader.iterate()?;
            }
        }
        for offer in self.leader.cluster.world.state.offers.clone().values() {
            if self.leader.cluster.world.state.offers.contains_key(&offer.id) {
                self.answer(offer)?;
            }
        }
        self.kept.retain(|id, _| self.leader.cluster.world.state.offers.contains_key(id));
        self.end_periodic_tasks()?;
        for task in self.leader.cluster.world.state.tasks.clone().values() {
            if task.state == TaskState::Staging {
                self.start(task)?;
            } else if task.kill.is_some() && !task.state.is_terminal() {
                self.running.remove(&task.key);
                self.report(task, TaskState::Killed)?;
            } else if self
                .running
                .get(&task.key)
                .is_some_and(|(_, end)| *end <= self.leader.cluster.world.now)
            {
                self.running.remove(&task.key);
                self.report(task, TaskState::Finished)?;
            }
        }
        Ok(())
    }

    /// Finishes the periodic tasks that are due, so that one allocation has all their resources.
    fn end_periodic_tasks(&mut self) -> Result<(), String> {
        let world = &self.leader.cluster.world;
        let due = self.running.iter().filter(|(_, (position, end))| {
            self.mix.tenants[*position].is_periodic && *end <= world.now
        });
        let tasks: Vec<_> =
            due.filter_map(|(key, _)| world.state.tasks.get(key).cloned()).collect();
        for task in &tasks {
            self.running.remove(&task.key);
            let update = self.send_update(task, TaskState::Finished)?;
            self.acknowledge(task, update)?;
        }
        if tasks.is_empty() { Ok(()) } else { self.leader.iterate() }
    }

    /// Returns each tenant's running tasks, and its dominant share in tasks. As in DRF, that includes the offers that it keeps.
    pub(super) fn holdings(&self) -> Vec<[f64; 2]> {
        let all = self.mix.tenants.iter().enumerate().map(|(position, tenant)| {
            let running = self.running.values().filter(|(own, _)| *own == position).count() as f64;
            let kept = self.kept.iter().filter(|(_, (own, _))| *own == position);
            let kept = kept.filter_map(|(id, _)| self.leader.cluster.world.state.offers.get(id));
            let mut held = [running; 2];
            for offer in kept {
                held[0] += offer.resources.scalar(&Name::Cpus).to_f64() / f64::from(tenant.cpus);
                held[1] += offer.resources.scalar(&Name::Mem).to_f64() / f64::from(tenant.mem);
            }
            let [cpus, mem] = self.mix.fractions(tenant);
            [running, f64::max(held[0] * cpus, held[1] * mem) / self.mix.share(tenant)]
        });
        all.collect()
    }

    fn request(&mut self, command: &jobs::Command) -> Result<(), String> {
        self.leader
            .scheduler
            .decide_jobs(&mut self.leader.cluster, command)
            .map_err(|error| error.to_string())
    }

    /// Launches as many tasks as fit on a framework's offer, once its answer is due.
    fn answer(&mut self, offer: &Offer) -> Result<(), String> {
        let framework = offer.framework;
        let Some(position) = self.frameworks.get(&framework) else { return Ok(()) };
        let Tenant { cpus, mem, answer_ms, has_filter, .. } = self.mix.tenants[*position];
        let copies =
            |name: Name, amount: u32| offer.resources.scalar(&name).0 / (i64::from(amount) * 1000);
        let count = copies(Name::Cpus, cpus).min(copies(Name::Mem, mem));
        let refuse_seconds = (!has_filter).then_some(0.0);
        if answer_ms > 0 {
            let Cluster { world, rng } = &mut self.leader.cluster;
            let mut due = || world.now.after_ms(rng.between(answer_ms / 2, answer_ms * 3 / 2));
            if self.kept.entry(offer.id).or_insert_with(|| (*position, due())).1 > world.now {
                return Ok(());
            }
        }
        if count == 0 {
            self.leader.call(Decline { framework, offers: vec![offer.id], refuse_seconds })?;
        } else {
            let resources = format!("cpus:{cpus};mem:{mem}");
            let tasks = (0..count).map(|index| {
                command_task(&format!("{}-{index}", offer.id.0), offer.agent, &resources)
            });
            let (offers, operations) = (
                vec![self.leader.cluster.world.reference(offer.id)],
                vec![Operation::Launch(tasks.collect())],
            );
            self.leader.call(Accept { framework, offers, operations, refuse_seconds })?;
        }
        self.leader.iterate()
    }

    fn start(&mut self, task: &Task) -> Result<(), String> {
        let owner = self.leader.scheduler.state().owners.get(&task.key.task);
        if owner.is_some_and(|owner| matches!(owner.workload(), Workload::Service(id) if id.as_str().starts_with(undeclared::GROUP))) {
            return self.report(task, TaskState::Running);
        }
        let builtin = owner.and_then(|owner| self.workloads.get(&owner.workload()));
        let position =
            *builtin.or(self.frameworks.get(&task.key.framework)).ok_or("a task has no tenant")?;
        let (Tenant { work, seconds, is_periodic, .. }, cluster) =
            (self.mix.tenants[position], &mut self.leader.cluster);
        let end = match work {
            Work::Service(_) => Time(u64::MAX),
            _ if is_periodic => cluster.world.now.after_ms(seconds * 1000),
            Work::Gangs(_) => cluster.world.now.after_ms(seconds * 1000 + cluster.rng.below(100)),
            Work::Array | Work::Framework => {
                cluster.world.now.after_ms(seconds * cluster.rng.between(700, 1300))
            }
        };
        self.running.insert(task.key.clone(), (position, end));
        self.report(task, TaskState::Running)
    }

    fn report(&mut self, task: &Task, latest: TaskState) -> Result<(), String> {
        let update = self.send_update(task, latest)?;
        self.leader.iterate()?;
        self.acknowledge(task, update)
    }

    fn send_update(&mut self, task: &Task, latest: TaskState) -> Result<UpdateId, String> {
        let update = UpdateId(u128::from(self.leader.cluster.rng.next_u64()).to_le_bytes());
        let (world, agent, framework) =
            (&self.leader.cluster.world, task.agent, task.key.framework);
        let status = Status {
            source: Source::Executor,
            reason: None,
            update: Some(update),
            ..Status::by_master(latest, Reason(0), "reported", world.now)
        };
        let command = Update {
            agent,
            session: world.state.agents[&agent].session().unwrap_or_default(),
            framework: world.state.frameworks[&framework].wire_id.clone(),
            task: task.key.task.clone(),
            executor: None,
            status: Arc::new(status),
            latest,
        };
        self.leader.call(command)?;
        Ok(update)
    }

    /// Acknowledges an update, unless the built-in scheduler does.
    fn acknowledge(&mut self, task: &Task, update: UpdateId) -> Result<(), String> {
        let (agent, framework) = (task.agent, task.key.framework);
        if self.frameworks.contains_key(&framework) {
            self.leader.call(Acknowledge {
                framework,
                agent: Some(agent),
                task: task.key.task.clone(),
                update,
            })?;
        }
        Ok(())
    }
}

fn task_of(tenant: &Tenant) -> Spec {
    let mut task = Spec { priority: tenant.priority, ..spec(1) };
    let needs = Arc::make_mut(&mut task.needs);
    needs.role = tenant.role.into();
    needs.tasks[0].cpus = Scalar(i64::from(tenant.cpus) * 1000);
    needs.tasks[0].mem = Scalar(i64::from(tenant.mem) * 1000);
    task
}

fn job_of(tenant: &Tenant) -> JobSpec {
    let is_gang = tenant.work != Work::Array;
    let count = if is_gang { tenant.together() } else { ARRAY_TASKS };
    let mut job = JobSpec {
        task: Arc::new(task_of(tenant)),
        count,
        parallelism: count,
        overlap: Overlap::Allow,
        time_limit_ms: tenant.has_time_limit.then_some(tenant.seconds * 2000),
        ..job_spec()
    };
    job.policy.is_gang = is_gang;
    job
}

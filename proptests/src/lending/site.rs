//! Three agents with a service, a framework that has a guarantee, and preemptible arrays. Every task has one CPU.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_core::idle_cpus::{IdleCpus, Sample, Tenure};
use scheduler_core::model::{JobSpec, PREEMPTED, Scale};
use scheduler_core::testing::{Harness, job_spec, spec};
use statemachine::agent::Oversubscribe;
use statemachine::framework::{Revive, Suppress};
use statemachine::offer::Decline;
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::task::{Task, Update};
use statemachine::testing::{resources, revocable};
use statemachine::{AgentId, FrameworkId, Source, Status, TaskState, UpdateId};
use task_preparation::Policy;

/// The CPUs of each agent.
pub(super) const CPUS: i64 = 4;
/// The CPUs that the framework is guaranteed.
pub(super) const GUARANTEE: i64 = 5;
/// The jobs, and their roles.
pub(super) const ARRAYS: [(&str, &str); 3] =
    [("first", "lab"), ("second", "lab"), ("other", "bio")];
const AGENTS: u32 = 3;
const STALE_AFTER_MS: u64 = 3000;

/// The number of tasks of each kind on an agent, and its estimate.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) owners: i64,
    pub(super) regular: i64,
    pub(super) revocable: i64,
    pub(super) estimate: i64,
}

pub(super) struct Site {
    pub(super) harness: Harness,
    pub(super) instances: u32,
    /// Whether the service's instances use their CPUs.
    pub(super) is_busy: bool,
    /// Whether the framework accepts offers.
    pub(super) wants_offers: bool,
    /// Whether the agents measure too rarely.
    pub(super) is_stalled: bool,
    framework: FrameworkId,
    estimators: BTreeMap<AgentId, IdleCpus>,
    /// The CPU counter of every instance.
    cpu_ms: u64,
    seconds: u64,
}

fn tenure(task: &Task) -> Tenure {
    if task.resources.iter().any(|resource| resource.revocable) {
        Tenure::Revocable
    } else if ARRAYS.iter().any(|(_, role)| **role == *task.role) {
        Tenure::Preemptible
    } else {
        Tenure::Owner
    }
}

impl Site {
    pub(super) fn new() -> Self {
        let mut harness = Harness::new(&[]);
        harness.checks_snapshots = false;
        for number in 0..AGENTS {
            let mut hello = harness.host.world.hello(None, &format!("cpus:{CPUS};mem:4096"));
            hello.description.hostname = format!("node-{number}").into();
            hello.description.capabilities.0 |= Policy::denying([]).0;
            harness.call(hello);
        }
        let framework = harness.host.world.framework(&["spark"]);
        harness.call(Suppress { framework, roles: vec!["spark".into()] });
        let quota = Quota {
            guarantees: [(Name::Cpus, Scalar(GUARANTEE * 1000))].into(),
            ..Quota::default()
        };
        harness.call(SetQuotas {
            quotas: vec![("spark".into(), quota)],
            force: true,
            before: Before::Any,
        });
        for (name, role) in ARRAYS {
            let mut job = JobSpec { count: 1000, parallelism: 1000, ..job_spec() };
            Arc::make_mut(&mut Arc::make_mut(&mut job.task).needs).role = role.into();
            job.policy.is_preemptible = true;
            harness.start_job(name, job);
        }
        let estimators = (0..AGENTS)
            .map(|number| {
                (AgentId(number), IdleCpus::new(CPUS.unsigned_abs() * 1000, STALE_AFTER_MS))
            })
            .collect();
        Self {
            harness,
            instances: 0,
            is_busy: false,
            wants_offers: false,
            is_stalled: false,
            framework,
            estimators,
            cpu_ms: 0,
            seconds: 0,
        }
    }

    pub(super) fn scale(&mut self, instances: u32) {
        if std::mem::replace(&mut self.instances, instances) != instances {
            self.harness.deploy("web", spec(1), Scale::Count(instances));
        }
    }

    pub(super) fn toggle_framework(&mut self) {
        let (framework, roles) = (self.framework, vec!["spark".into()]);
        self.wants_offers ^= true;
        if self.wants_offers {
            self.harness.call(Revive { framework, roles });
        } else {
            self.harness.call(Suppress { framework, roles });
        }
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.harness.run(1, |_| ());
            self.seconds += 1;
            self.cpu_ms += if self.is_busy { 1000 } else { 5 };
            let offers = self.harness.host.world.offers(self.framework);
            if !offers.is_empty() {
                self.harness.call(Decline {
                    framework: self.framework,
                    offers,
                    refuse_seconds: Some(5.0),
                });
            }
            if !self.is_stalled || self.seconds.is_multiple_of(5) {
                (0..AGENTS).for_each(|number| self.measure(AgentId(number)));
            }
        }
    }

    fn tasks(&self, agent: AgentId) -> Vec<Arc<Task>> {
        self.harness
            .cluster()
            .tasks
            .values()
            .filter(|task| task.agent == agent && task.holds())
            .cloned()
            .collect()
    }

    /// Reports an agent's estimate, and then its preemptions.
    fn measure(&mut self, agent: AgentId) {
        let (tasks, session) = (
            self.tasks(agent),
            self.harness.cluster().agents[&agent].session().unwrap_or_default(),
        );
        let Some(estimator) = self.estimators.get_mut(&agent) else { return };
        let sample = |task: &Arc<Task>| {
            (
                task.key.task.to_string(),
                Sample { tenure: tenure(task), cpus: 1000, cpu_ms: Some(self.cpu_ms) },
            )
        };
        let cpus = estimator.measure(self.seconds * 1000, tasks.iter().map(sample).collect())
            as f64
            / 1000.0;
        let estimate = revocable(&resources(&format!("cpus:{cpus}")));
        if self.harness.cluster().agents[&agent].estimate != estimate {
            self.harness.call(Oversubscribe { agent, session, estimate });
        }
        let victims = estimator.victims();
        for task in tasks.iter().filter(|task| victims.contains(&&*task.key.task)) {
            let status = Status {
                source: Source::Agent,
                update: Some(UpdateId(u128::MAX.to_le_bytes())),
                ..Status::by_master(
                    TaskState::Gone,
                    PREEMPTED,
                    "preempted",
                    self.harness.host.world.now,
                )
            };
            let framework = self.harness.cluster().frameworks[&task.key.framework].wire_id.clone();
            let (task, status) = (task.key.task.clone(), Arc::new(status));
            self.harness.call(Update {
                agent,
                session,
                framework,
                task,
                executor: None,
                status,
                latest: TaskState::Gone,
            });
        }
    }

    pub(super) fn hosts(&self) -> Vec<Host> {
        let hosts = self.harness.cluster().agents.values().map(|agent| {
            let tasks = self.tasks(agent.id);
            let [owners, regular, revocable] =
                [Tenure::Owner, Tenure::Preemptible, Tenure::Revocable]
                    .map(|kind| tasks.iter().map(|task| i64::from(tenure(task) == kind)).sum());
            Host {
                owners,
                regular,
                revocable,
                estimate: agent.estimate.scalar(&Name::Cpus).0 / 1000,
            }
        });
        hosts.collect()
    }
}

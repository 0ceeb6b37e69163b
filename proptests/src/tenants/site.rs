//! Three agents, their schedulers and their operator, with the checks after each step.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use scheduler_core::Host;
use scheduler_core::model::operations::{self, DrainOptions, Submission, Verdict, Work};
use scheduler_core::model::{Reply, Scale};
use scheduler_core::operations::{Wait, waits};
use scheduler_core::services::Command;
use scheduler_core::testing::{Harness, spec};
use statemachine::agent::{Reactivate, TaskReport};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::task::Kill;
use statemachine::{AgentId, Directive, Effect, FrameworkId, OfferId, TaskKey, TaskState, Time};

use super::drain::Drain;
use super::schedulers::{Conduct, Scheduler};
use super::{CLOSED, ENDS, EXPIRY, EXPLAINED, OWN_ROLE, QUOTA, require};
use crate::rng::Rng;

const AGENT: &str = "cpus:6;mem:4096";
/// The namespaces, and their limits in CPUs.
const NAMESPACES: [(&str, i64); 2] = [("shop", 5), ("blog", 4)];
const STEP_MS: u64 = 5000;
/// The steps before each drain, and those of a drain that have faults.
const STEPS: u64 = 8;
/// Exceeds the faults, the longest crash or refusal, and the wait for silent schedulers.
const DRAIN_STEPS_MAX: u64 = 45;
/// The timeout that the manual states.
const OFFER_MS: u64 = 10_000;

pub(super) struct Site {
    harness: Harness,
    rng: Rng,
    schedulers: Vec<Scheduler>,
    drain: Option<Drain>,
    /// When each outstanding offer of a tenant was first seen.
    offers: BTreeMap<OfferId, Time>,
    /// The tasks of frameworks that their agents have been asked to kill.
    killed: BTreeSet<TaskKey>,
}

impl Site {
    pub(super) fn new(rng: Rng) -> Self {
        let mut harness = Harness::new(&[AGENT; 3]);
        (harness.checks_snapshots, harness.keeps_effects) = (false, true);
        let quotas = NAMESPACES.map(|(role, cpus)| {
            let limits = [(Name::Cpus, Scalar(cpus * 1000))].into();
            (role.into(), Quota { limits, ..Quota::default() })
        });
        harness.call(SetQuotas { quotas: quotas.into(), force: false, before: Before::Any });
        harness.deploy("web", spec(1), Scale::Count(2));
        let schedulers = [
            (Some("shop"), Conduct::Refuses),
            (Some("shop"), Conduct::Accepts),
            (Some("blog"), Conduct::Ignores),
            (Some("blog"), Conduct::Hoards),
            (None, Conduct::Refuses),
        ];
        let schedulers = schedulers.map(|(namespace, conduct)| {
            let world = &mut harness.host.world;
            let mut subscribe = match namespace {
                Some(namespace) => world.tenant_subscription(namespace),
                None => world.subscription(None, &["other"]),
            };
            subscribe.description.failover_timeout_ms = 3_600_000;
            Scheduler {
                framework: world.subscribe(subscribe),
                namespace,
                conduct,
                back_at: Time(0),
            }
        });
        let (offers, killed) = (BTreeMap::new(), BTreeSet::new());
        Self { harness, rng, schedulers: schedulers.into(), drain: None, offers, killed }
    }

    pub(super) fn run(mut self, drains: usize) -> Result<(), String> {
        for _ in 0..drains {
            (0..STEPS).try_for_each(|_| self.step())?;
            let agent = AgentId(self.rng.below(3) as u32);
            self.drain_agent(agent)?;
            self.drain = None;
            self.harness.call(Reactivate { agent });
        }
        Ok(())
    }

    fn drain_agent(&mut self, agent: AgentId) -> Result<(), String> {
        let now = self.harness.host.world.now;
        let grace_ms = self.rng.chance(250).then(|| self.rng.between(0, 40) * 1000);
        self.drain = Some(Drain {
            agent,
            asked_at: now,
            deadline: grace_ms.map(|grace| now.after_ms(grace)),
            refused_until: now.after_ms(self.rng.between(0, 150) * 1000),
            answers: BTreeMap::new(),
            doomed: BTreeSet::new(),
        });
        let max_grace_ns = grace_ms.map(|grace| grace * 1_000_000);
        let options =
            DrainOptions { stops_services: true, max_grace_ns, ..DrainOptions::default() };
        let work = Work::Drain(operations::Drain::new(agent, options));
        let command = Command::StartOperation(Box::new(Submission { work, digest: None }));
        let number = match self.harness.request(&command) {
            Ok(Reply::Operation(number)) => number,
            other => return require(false, ENDS, other),
        };
        self.receive()?;
        for step in 0..DRAIN_STEPS_MAX {
            if step < STEPS {
                self.inject_fault()?;
            }
            self.step()?;
            let (state, view) = (self.harness.state(), self.harness.host.view());
            let Some(operation) = state.operations.running.get(&number) else {
                let verdict = state.operations.get(number).and_then(|it| it.verdict.clone());
                return require(verdict == Some(Verdict::Succeeded), ENDS, verdict);
            };
            self.check_waits(&waits(state, view, operation))?;
        }
        require(false, ENDS, &self.drain)
    }

    fn inject_fault(&mut self) -> Result<(), String> {
        let now = self.harness.host.world.now;
        let scheduler = &mut self.schedulers[self.rng.below(4) as usize];
        match self.rng.below(16) {
            0 | 1 => {
                scheduler.crash(&mut self.harness, now.after_ms(self.rng.between(1, 90) * 1000));
            }
            2 | 3 => scheduler.request_role(&mut self.harness, "other"),
            4 => self.elect(),
            5 => {
                let framework = scheduler.framework;
                let Some(drain) = &mut self.drain else { return Ok(()) };
                let first = self.harness.cluster().active_tasks_on(drain.agent, framework).next();
                if let Some(key) = first.map(|task| task.key.clone()) {
                    drain.doomed.insert(key.clone());
                    let (task, policy) = (key.task, Bytes::new());
                    self.harness.call(Kill { framework, task, agent: None, policy });
                }
            }
            _ => {}
        }
        self.receive()
    }

    /// Elects a leader, with which the agents register again.
    fn elect(&mut self) {
        let world = &mut self.harness.host.world;
        world.lead(world.state.cluster.term + 1);
        if let Some(drain) = &mut self.drain {
            drain.asked_at = world.now;
        }
        self.harness.restart_scheduler();
        let cluster = self.harness.cluster().clone();
        for agent in cluster.agents.values() {
            let mut hello = self.harness.host.world.hello(Some(agent.id), AGENT);
            hello.description.clone_from(&agent.description);
            hello.last_launch = cluster.cluster.events;
            let reports = agent.tasks.iter().map(|key| TaskReport {
                framework: cluster.frameworks[&key.framework].wire_id.clone(),
                task: key.task.clone(),
                state: cluster.tasks[key].state,
            });
            hello.tasks = reports.collect();
            self.harness.call(hello);
        }
    }

    fn step(&mut self) -> Result<(), String> {
        let world = &mut self.harness.host.world;
        world.now = world.now.after_ms(STEP_MS - 1000);
        self.harness.run(1, |_| ());
        self.receive()?;
        self.check_resources()?;
        for scheduler in &self.schedulers {
            scheduler.act(&mut self.harness, self.drain.as_mut());
        }
        self.receive()?;
        for task in self.harness.cluster().tasks.clone().values() {
            let is_builtin = Some(task.key.framework) == self.harness.state().framework;
            if is_builtin || task.pending.is_some() || task.state.is_terminal() {
                continue;
            }
            if self.killed.remove(&task.key) {
                self.harness.report_task(task, TaskState::Killed, None);
            } else if task.state == TaskState::Staging {
                self.harness.report_task(task, TaskState::Running, None);
            } else if self.drain.is_none() && self.rng.chance(100) {
                self.harness.report_task(task, TaskState::Finished, None);
            }
        }
        self.receive()
    }

    fn namespace_of(&self, framework: FrameworkId) -> Option<&'static str> {
        self.schedulers.iter().find(|it| it.framework == framework)?.namespace
    }

    /// Delivers the directives to the agents.
    fn receive(&mut self) -> Result<(), String> {
        let now = self.harness.host.world.now;
        for effect in self.harness.host.world.sent() {
            let Effect::Agent { directive: Directive::Kill { framework, task, .. }, .. } = effect
            else {
                continue;
            };
            let key = TaskKey { framework, task };
            if self.namespace_of(framework).is_some()
                && let Some(drain) = &mut self.drain
            {
                drain.check_kill(&key, now)?;
            }
            self.killed.insert(key);
        }
        Ok(())
    }

    fn check_resources(&mut self) -> Result<(), String> {
        let (cluster, now) = (self.harness.cluster(), self.harness.host.world.now);
        let tasks = cluster.tasks.values().filter(|task| !task.state.is_terminal());
        let tasks = tasks.map(|it| (it.key.framework, &it.role, &it.resources));
        let offers = cluster.offers.values().map(|it| (it.framework, &it.role, &it.resources));
        let mut cpus = BTreeMap::new();
        for (framework, role, resources) in tasks.chain(offers) {
            let Some(namespace) = self.namespace_of(framework) else { continue };
            require(**role == *namespace, OWN_ROLE, (namespace, role))?;
            *cpus.entry(namespace).or_insert(0) += resources.scalar(&Name::Cpus).0;
        }
        for (namespace, limit) in NAMESPACES {
            require(cpus.get(namespace).is_none_or(|used| *used <= limit * 1000), QUOTA, &cpus)?;
        }
        for offer in cluster.offers.values() {
            require(self.drain.as_ref().is_none_or(|it| it.agent != offer.agent), CLOSED, offer)?;
            if self.namespace_of(offer.framework).is_some() {
                let since = *self.offers.entry(offer.id).or_insert(now);
                require(now.since_ms(since) < OFFER_MS, EXPIRY, offer)?;
            }
        }
        Ok(())
    }

    /// Checks that the waits name each framework whose refusal spares a task.
    fn check_waits(&self, waits: &[Wait]) -> Result<(), String> {
        let (cluster, Some(drain)) = (self.harness.cluster(), &self.drain) else { return Ok(()) };
        for (id, _) in drain.answers.iter().filter(|(_, accepts)| !**accepts) {
            let is_spared =
                cluster.active_tasks_on(drain.agent, *id).any(|it| !drain.doomed.contains(&it.key));
            let own = &cluster.frameworks[id].wire_id;
            let is_named =
                |wait: &Wait| matches!(wait, Wait::Consent { framework, .. } if framework == own);
            require(!is_spared || waits.iter().any(is_named), EXPLAINED, waits)?;
        }
        Ok(())
    }
}

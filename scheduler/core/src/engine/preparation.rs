//! Keeps an instance that is outdated, or whose volumes move, running until an agent has [prepared](task_preparation) its replacement.
//!
//! Requests and verdicts are the leader's memory. A new leader repeats the requests, and finds the images pulled.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::backups::Transfer;
use platform_state::namespaces::prefix_of;
use statemachine::resources::{Name, Ranges, Resource, Resources, Value};
use statemachine::{AgentId, Session, Time};
use task_orders::Order;
use task_preparation::Verdict;

use super::{Scheduler, Step};
use crate::host::Launch;
use crate::model::{Amounts, Instance, InstanceTask, Path, Service, Uuid, Version, Workload};
use crate::placement::Site;
use crate::services::{Plan, Rejection, prepared_task, replaced_by, successor};
use crate::volumes::group::resources_on;
use crate::volumes::site;
use crate::volumes::transfers::instances;

/// The interval at which an unanswered request is repeated.
const RETRY_MS: u64 = 2000;
/// The first of the numbers that stand in for host ports which are chosen at the launch.
const ANY_PORT: u16 = 31_000;

/// The latest request to each agent, for the services that are being updated.
pub(super) type Preparations = BTreeMap<Path, BTreeMap<AgentId, Request>>;

/// The latest request to the target of each move, by the move's number and a service that it stops.
pub(super) type MovePreparations = BTreeMap<(u64, Path), (AgentId, Request)>;

#[derive(Debug)]
pub(super) struct Request {
    version: Time,
    /// An agent with another session may have other flags.
    session: Session,
    sent_at: Time,
    result: Option<Result<(), String>>,
}

impl Scheduler {
    /// Notes an agent's verdict, if it responds to the latest request.
    pub(super) fn receive_verdict(
        &mut self,
        agent: AgentId,
        session: Session,
        verdict: Verdict,
    ) -> Option<()> {
        let Verdict { task, version, error } = verdict;
        let (service, ..) = replaced_by(&self.state, &task)?;
        for ((_, id), (target, request)) in &mut self.move_preparations {
            let is_latest = (request.version, request.session) == (Time(version), session);
            if *id == service.id && *target == agent && is_latest {
                request.result.get_or_insert(error.clone().map_or(Ok(()), Err));
            }
        }
        let request = self.preparations.get_mut(&service.id)?.get_mut(&agent)?;
        ((request.version, request.session) == (Time(version), session)).then(|| {
            request.result.get_or_insert(error.map_or(Ok(()), Err));
            self.agenda.workloads.insert(Workload::Service(service.id.clone()));
        })
    }

    /// Returns the agents that have prepared a service's running update.
    pub(super) fn prepared_agents(&self, service: &Path) -> BTreeSet<AgentId> {
        let requests = self.preparations.get(service).into_iter().flatten();
        requests.filter(|(_, request)| request.result == Some(Ok(()))).map(|(id, _)| *id).collect()
    }
}

impl Step<'_> {
    /// Removes the withdrawals from a plan whose replacement is not prepared yet, or returns an agent's rejection.
    pub(super) fn await_preparation(
        &mut self,
        service: &Service,
        plan: &mut Plan,
    ) -> Result<(), String> {
        let mut requests = self.scheduler.preparations.remove(&service.id).unwrap_or_default();
        let Some((_, target)) = successor(&self.scheduler.state, service) else { return Ok(()) };
        let version = target.at;
        // A removal has no deadline, and no other agent can get the volume.
        if service.is_removed && plan.preparers.iter().any(|(_, agent)| agent.is_none()) {
            return Err(match site(&self.scheduler.state, self.host.view(), &target.spec) {
                Some(Site::Nowhere(reason)) => reason.to_string(),
                _ => "the agent that has its volume is too small for the new version".into(),
            });
        }
        requests.retain(|_, request| request.version == version);
        let (now, mut kept) = (self.now(), BTreeSet::new());
        for (instance, agent) in &plan.preparers {
            kept.insert(instance);
            let agent = agent.and_then(|id| self.host.view().cluster.agents.get(&id));
            let Some((agent, Some(session))) = agent.map(|agent| (agent, agent.session())) else {
                continue;
            };
            match requests.get(&agent.id).filter(|request| request.session == session) {
                Some(Request { result: Some(Ok(())), .. }) => drop(kept.remove(instance)),
                Some(Request { result: Some(Err(error)), .. }) => {
                    let host = &agent.description.hostname;
                    return Err(format!("agent {host} cannot start the new version: {error}"));
                }
                Some(request) if now.0.abs_diff(request.sent_at.0) < RETRY_MS => {}
                _ => {
                    let request = Request { version, session, sent_at: now, result: None };
                    requests.insert(agent.id, request);
                    if let Some(order) = self.preparation(service, *instance, agent.id) {
                        self.host.order(agent.id, order);
                    }
                }
            }
        }
        if !kept.is_empty() {
            plan.withdraw.retain(|(instance, _)| !kept.contains(instance));
            plan.wake = plan.wake.into_iter().chain([now.after_ms(RETRY_MS)]).min();
        }
        self.scheduler.preparations.insert(service.id.clone(), requests);
        Ok(())
    }

    /// Has the target of a move prepare the services with images that the move stops. Returns [`Rejection::Conflict`] while that
    /// runs, and [`Rejection::Invalid`] if one cannot start there.
    pub(super) fn prepare_move(
        &mut self,
        (number, transfer): (u64, &Transfer),
        target: AgentId,
    ) -> Result<(), Rejection> {
        let mut requests = std::mem::take(&mut self.scheduler.move_preparations);
        let (state, view) = (&self.scheduler.state, self.host.view());
        requests.retain(|(own, _), _| state.platform.backups.active().any(|it| it.0 == *own));
        let agent = view.cluster.agents.get(&target);
        let pending = || Err(Rejection::Conflict("the target is preparing the services".into()));
        let (mut result, mut orders) = (Ok(()), Vec::new());
        for (service, instance) in instances(state, |it| transfer.includes(it)) {
            let version = service.target().unwrap_or(&service.current);
            if version.spec.template.containers.iter().all(|it| it.image.is_none()) {
                continue;
            }
            let Some((agent, session)) = agent.and_then(|it| Some((it, it.session()?))) else {
                result = pending();
                break;
            };
            let key = (number, service.id.clone());
            let latest = requests.get(&key).filter(|(asked, it)| {
                (*asked, it.session, it.version) == (target, session, version.at)
            });
            match latest.map(|(_, request)| request) {
                Some(Request { result: Some(Ok(())), .. }) => continue,
                Some(Request { result: Some(Err(error)), .. }) => {
                    let (id, host) = (service.id.clone(), &agent.description.hostname);
                    let cause = format!("agent {host} cannot start {id}: {error}");
                    result = Err(Rejection::Invalid { id, field: "target", cause });
                    break;
                }
                Some(request) if view.now.0.abs_diff(request.sent_at.0) < RETRY_MS => {}
                _ => {
                    let Some(order) = self.preparation_of((service, &**version), instance, target)
                    else {
                        continue;
                    };
                    orders.push(order);
                    let request =
                        Request { version: version.at, session, sent_at: view.now, result: None };
                    requests.insert(key, (target, request));
                }
            }
            result = pending();
        }
        self.scheduler.move_preparations = requests;
        for order in orders {
            self.host.order(target, order);
        }
        result
    }

    /// Builds the request for an instance's replacement. Its resources are nominal, and include no volumes.
    fn preparation(&self, service: &Service, id: Uuid, agent: AgentId) -> Option<Order> {
        let (heir, version) = successor(&self.scheduler.state, service)?;
        self.preparation_of((heir, version), service.instances.get(&id)?, agent)
    }

    /// Builds the request for an instance of a version, in the place of `replaced`.
    pub(super) fn preparation_of(
        &self,
        (service, version): (&Service, &Version),
        replaced: &Instance,
        agent: AgentId,
    ) -> Option<Order> {
        let (view, framework) = (self.host.view(), self.scheduler.state.framework?);
        let needs = &version.spec.needs;
        let ports = needs.ports.iter().zip(ANY_PORT..=u16::MAX);
        let ports = ports.map(|(port, any)| (port.task, port.fixed.unwrap_or(any)));
        let mut instance = Instance::new(replaced.id, agent, version.at, view.now);
        instance.ports = ports.clone().map(|(_, number)| number).collect();
        let mut tasks = Vec::new();
        for (position, amounts) in needs.tasks.iter().enumerate() {
            let id = prepared_task(replaced, position)?;
            instance.tasks.push(InstanceTask { id, health: None, ended: None });
            let own = ports.clone().filter(|(task, _)| *task == position);
            tasks.push(nominal(*amounts, own.map(|(_, number)| number.into())));
        }
        let executor = needs.executor.map(|amounts| nominal(amounts, std::iter::empty()));
        let launch = Launch {
            framework,
            substitute_user: view.substitute_user(Some(framework)),
            author: service.author_of(version),
            service: &service.id,
            namespace_created: self
                .scheduler
                .state
                .platform
                .namespaces
                .created_at(prefix_of(service.id.as_str())),
            version,
            instance: &instance,
            generations: &std::collections::BTreeMap::new(),
            group_volumes: &resources_on(
                (&self.scheduler.state, view.cluster),
                &version.spec.template,
                agent,
            ),
            tasks: &tasks,
            executor: executor.as_ref(),
        };
        Some(Order::Prepare { launch: view.wire.preparation(view.cluster, &launch) })
    }
}

fn nominal(amounts: Amounts, ports: impl Iterator<Item = u64>) -> Resources {
    let scalars = amounts.named().map(|(name, amount)| (name, Value::Scalar(amount)));
    let ports = ports.map(|port| (Name::Ports, Value::Ranges(Ranges::new([(port, port)]))));
    let resource = |(name, value)| Resource {
        name,
        value,
        reservations: [].into(),
        disk: None,
        provider: None,
        shared: false,
        revocable: false,
    };
    scalars.chain(ports).map(resource).collect()
}

//! Traces a problem to an absent host, a failing dependency or planned work.

mod hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::conditions::{Code, Link, Notice, Problem};
use platform_state::webhooks::Member;
use scheduler_core::model::{EndCause, Instance, Path, Service, StopCause, Trigger};
use scheduler_core::services::{DataHold, Hold, Status, status};
use scheduler_core::{State, View};
use statemachine::agent::DrainState;
use statemachine::{AgentId, Time};

use super::subject;
use crate::conditions::links::{required_agents, standing_failure, tied_agents};
use crate::conditions::survey::Survey;

/// How long an instance may take to start or to stop for planned work.
const TRANSITION_MS: u64 = 300_000;
/// How long a drain or maintenance explains a service that is down, or that finds no agent.
const WITHHELD_MS: u64 = 600_000;
/// How long the loss of a host explains new failures of the requests that other instances serve.
const REROUTING_MS: u64 = 60_000;
/// The length of a chain of dependencies that is followed.
const DEPTH_MAX: usize = 16;
/// This many failed requests after planned work are a new problem.
const FRESH_ERRORS: u64 = 5;
/// A dependency with one of these causes the problems of its dependants.
const BREAKING: [Code; 3] = [Code::SERVICE_DOWN, Code::SERVICE_CRASHING, Code::REQUESTS_FAILING];
/// Describes the problems of a dependency, worst first.
const OF_DEPENDENCY: [(Code, &str); 5] = [
    (Code::SERVICE_DOWN, "is down"),
    (Code::SERVICE_CRASHING, "keeps crashing"),
    (Code::REQUESTS_FAILING, "fails its requests"),
    (Code::SERVICE_DEGRADED, "lacks instances"),
    (Code::UPDATE_STALLED, "has a stalled update"),
];
/// A full or broken disk raises several of these on its host.
const OF_STORAGE: [Code; 3] = [Code::AGENT_UNHEALTHY, Code::DISK_LOW, Code::DATA_PATH_FAILING];

/// What has caused a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// Nothing else, as far as is known.
    Own,
    AbsentHost(Arc<str>),
    Dependency(Path),
    Planned,
}

/// What is known about a problem that is reported.
#[derive(Debug)]
pub(super) struct Trace {
    pub(super) code: Code,
    pub(super) origin: Origin,
    /// Set if the problem can outlast its cause. It grows with each further failure.
    pub(super) evidence: Option<u64>,
    /// The key of the problem of a host that has evidently caused it.
    pub(super) host_fault: Option<Arc<str>>,
    /// A service that its failing requests may need, and what is wrong with that.
    pub(super) dependency: Option<(Path, &'static str)>,
    group: Option<Arc<str>>,
}

/// Why a service lacks instances.
#[derive(Clone, Debug)]
struct Standing {
    origin: Origin,
    /// Whether it should have instances, and none serves.
    is_down: bool,
    serves: bool,
    has_failed: bool,
    /// The agents on which its missing instances would start, if those could take them.
    awaited: BTreeSet<AgentId>,
}

/// The hosts and services of one moment.
#[derive(Debug)]
pub(super) struct Causes<'a> {
    state: &'a State,
    view: View<'a>,
    survey: &'a Survey<'a>,
    /// The hosts that are out of contact, or down for maintenance.
    absent: BTreeSet<Arc<str>>,
    /// The hosts that may be switched off, because they are drained or down for maintenance.
    released: BTreeSet<Arc<str>>,
    /// Whether a drain or maintenance withholds any host.
    has_withheld_host: bool,
    standings: BTreeMap<Path, Standing>,
}

impl Origin {
    pub(super) fn absent_host(&self) -> Option<Arc<str>> {
        if let Self::AbsentHost(host) = self { Some(host.clone()) } else { None }
    }
}

impl Trace {
    /// Returns whether nothing has failed since it had the `known` evidence.
    pub(super) fn is_explained_by(&self, known: Option<u64>) -> bool {
        let margin = if self.code == Code::REQUESTS_FAILING { FRESH_ERRORS } else { 1 };
        known.zip(self.evidence).is_some_and(|(known, now)| (known..known + margin).contains(&now))
    }

    pub(super) fn member(&self, problem: &Problem) -> Member {
        let (key, own) = (problem.key(), subject(&problem.kind, &problem.object));
        let own = if self.code.is_risk() { key.clone() } else { own };
        let root = match &self.origin {
            Origin::AbsentHost(host) => subject("host", host),
            Origin::Dependency(id) => subject("service", id.as_str()),
            // The problems of a host that is in contact have separate causes.
            _ if &*problem.kind == "host" => key.clone(),
            _ => own.clone(),
        };
        Member { key, severity: self.code.severity, subject: own, root, group: self.group.clone() }
    }
}

impl<'a> Causes<'a> {
    pub(super) fn new(state: &'a State, view: View<'a>, survey: &'a Survey<'a>) -> Self {
        let (mut absent, mut released) = (BTreeSet::new(), BTreeSet::new());
        let mut machines = view.cluster.maintenance.machines.values();
        let mut has_withheld_host =
            machines.any(|(mode, _)| *mode == statemachine::maintenance::Mode::Down);
        for agent in view.cluster.agents.values() {
            let host = &agent.description.hostname;
            if survey.verdict(&Code::AGENT_DISCONNECTED.key(host)).is_some() {
                absent.insert(host.clone());
            }
            let is_drained =
                agent.drain.as_ref().is_some_and(|it| it.state != DrainState::Draining);
            if is_drained || view.cluster.is_in_maintenance(agent.id) {
                released.insert(host.clone());
            }
            has_withheld_host |= agent.drain.is_some();
        }
        Self {
            state,
            view,
            survey,
            absent,
            released,
            has_withheld_host,
            standings: BTreeMap::new(),
        }
    }

    /// Lists the hosts that are out of contact, although they should not be.
    pub(super) fn absent_hosts(&self) -> Vec<Arc<str>> {
        self.absent.difference(&self.released).cloned().collect()
    }

    /// Returns whether a problem is only about the former agent of a host that has returned as a new one.
    pub(super) fn is_obsolete(&self, problem: &Problem) -> bool {
        *problem.code == *Code::AGENT_UNREACHABLE.name && !self.absent.contains(&problem.object)
    }

    /// Traces a problem, unless it is not reported.
    pub(super) fn trace(&mut self, problem: &Problem) -> Option<Trace> {
        let code = Code::named(&problem.code).filter(|_| !self.is_obsolete(problem))?;
        let mut trace = Trace {
            code,
            origin: Origin::Own,
            evidence: None,
            host_fault: None,
            dependency: None,
            group: None,
        };
        match code.notice {
            Notice::Outage(_) => {}
            Notice::Risk(_) => return Some(Trace { group: Some(code.name.into()), ..trace }),
            Notice::OfEvent | Notice::IfLasting | Notice::Requested => return None,
        }
        match &*problem.kind {
            "service" => self.trace_service(&problem.object.parse::<Path>().ok()?, &mut trace)?,
            // The user who has started a run sees its result.
            "job" if self.state.jobs.get(&problem.object)?.spec.trigger == Trigger::Manual => {
                return None;
            }
            "host" => {
                trace.origin = self.of_hosts([&problem.object]);
                if code == Code::LINK_FAILING {
                    let peers = &problem.peers;
                    let is_explained = peers.iter().all(|it| self.of_hosts([it]) != Origin::Own);
                    if trace.origin == Origin::Own && is_explained {
                        trace.origin = self.of_hosts(peers);
                    }
                    trace.group = Some("links".into());
                } else if OF_STORAGE.contains(&code) {
                    trace.group = Some(subject("storage", &problem.object));
                }
            }
            "master" => trace.origin = self.of_hosts(self.host_of_master(&problem.object)),
            "image" => trace.origin = self.of_hosts(&self.absent),
            "backup" => {
                (trace.origin, trace.evidence) = (self.of_hosts(&problem.host), Some(0));
                trace.group = Some("backups".into());
            }
            _ => {}
        }
        Some(trace)
    }

    /// Returns the origin of a problem that the absence of any of these hosts explains.
    fn of_hosts<'h>(&self, hosts: impl IntoIterator<Item = &'h Arc<str>>) -> Origin {
        let mut origin = Origin::Own;
        for host in hosts {
            if self.released.contains(host) {
                origin = Origin::Planned;
            } else if self.absent.contains(host) {
                return Origin::AbsentHost(host.clone());
            }
        }
        origin
    }

    fn host_of_master(&self, address: &str) -> Option<&'a Arc<str>> {
        let (name, _) = protocol::address::split(address)?;
        let mut agents = self.view.cluster.agents.values().map(|agent| &*agent.description);
        let own = agents.find(|agent| {
            *agent.hostname == *name
                || protocol::address::split(&agent.address).is_some_and(|(ip, _)| ip == name)
        });
        own.map(|agent| &agent.hostname)
    }

    fn host_of(&self, agent: AgentId) -> Option<&'a Arc<str>> {
        self.view.cluster.agents.get(&agent).map(|agent| &agent.description.hostname)
    }

    fn trace_service(&mut self, id: &Path, trace: &mut Trace) -> Option<()> {
        let service = self.state.services.get(id)?;
        let (own, application) = (self.standing(service), id.parent().filter(|it| !it.is_root()));
        trace.host_fault = self.host_fault(service, &own, trace.code);
        trace.origin = if own.origin == Origin::Own { self.upstream(service) } else { own.origin };
        trace.group = application.as_ref().map(|it| it.as_str().into());
        if trace.code == Code::REQUESTS_FAILING {
            trace.evidence = self.survey.request_errors(&trace.code.key(id.as_str()));
            trace.dependency = self.faulty_dependency(service);
            if !own.serves {
                return Some(());
            }
            // The instances that still serve during planned work, or without a host, must not fail.
            let is_later = |host: Arc<str>| self.began_long_after(id, &host);
            if trace.origin == Origin::Planned || trace.origin.absent_host().is_some_and(is_later) {
                trace.origin = self.upstream(service);
            }
            if trace.origin == Origin::Own && application.is_some_and(|it| self.is_restarting(&it))
            {
                trace.origin = Origin::Planned;
            }
        } else if own.has_failed || trace.code == Code::SERVICE_CRASHING {
            trace.evidence = service.last_failure.as_ref().map(|failure| failure.at.0);
        }
        Some(())
    }

    /// Returns whether a service's requests began to fail long after a host had lost contact.
    fn began_long_after(&self, id: &Path, host: &str) -> bool {
        let start = |key: Arc<str>| {
            self.state.platform.conditions.open.get(&key).map_or(self.view.now, |it| it.start)
        };
        let lost_at =
            start(Code::AGENT_DISCONNECTED.key(host)).min(start(Code::AGENT_UNREACHABLE.key(host)));
        start(Code::REQUESTS_FAILING.key(id.as_str())).since_ms(lost_at) > REROUTING_MS
    }

    /// Finds a dependency that is stopped, or else the one with the worst problem, and describes its state.
    fn faulty_dependency(&self, service: &Service) -> Option<(Path, &'static str)> {
        let is_stopped = |id: &Path| {
            self.state.services.get(id).is_some_and(|other| other.current.runs_nothing())
        };
        if let Some(id) = dependencies(service).find(is_stopped) {
            return Some((id, "is stopped"));
        }
        OF_DEPENDENCY.into_iter().find_map(|(code, text)| {
            let id =
                dependencies(service).find(|id| self.survey.is_present(&code.key(id.as_str())))?;
            Some((id, text))
        })
    }

    /// Follows the dependencies of a service to the last that is broken.
    fn upstream(&mut self, service: &'a Service) -> Origin {
        let (state, mut origin, mut dependant) = (self.state, Origin::Own, service);
        for _ in 0..DEPTH_MAX {
            let mut broken = None;
            for dependency in dependencies(dependant).filter_map(|id| state.services.get(&id)) {
                let standing = self.standing(dependency);
                if standing.is_down && standing.origin != Origin::Own {
                    return standing.origin;
                }
                let has = |code: &Code| self.survey.is_present(&code.key(dependency.id.as_str()));
                broken = broken.or(BREAKING.iter().any(has).then_some(&**dependency));
            }
            let Some(next) = broken else { break };
            (origin, dependant) = (Origin::Dependency(next.id.clone()), next);
        }
        origin
    }

    /// Returns whether a deployment has stopped a service of an application, which its others may use without declaring that.
    fn is_restarting(&mut self, application: &Path) -> bool {
        let (state, prefix) = (self.state, format!("{application}/"));
        let later = state.services.range(application.clone()..).map(|(_, service)| &**service);
        later
            .take_while(|it| it.id.as_str().starts_with(application.as_str()))
            .filter(|it| it.id.as_str().starts_with(&prefix))
            .filter(|it| it.stable.is_some() && it.active_rollout().is_some())
            .any(|service| {
                let standing = self.standing(service);
                standing.is_down && standing.origin == Origin::Planned
            })
    }

    fn standing(&mut self, service: &Service) -> Standing {
        if let Some(known) = self.standings.get(&service.id) {
            return known.clone();
        }
        let status = status(self.state, self.view, service);
        let has_failed = self.has_failed(service);
        let failure =
            service.last_failure.as_ref().filter(|_| has_failed && status.demand.is_some());
        let failed_on = failure.map(|it| it.agent);
        let standing = Standing {
            origin: self.origin(service, &status, has_failed),
            is_down: status.serving == 0 && status.desired > 0,
            serves: status.serving > 0,
            has_failed,
            awaited: required_agents(&status).into_iter().chain(failed_on).collect(),
        };
        self.standings.insert(service.id.clone(), standing.clone());
        standing
    }

    /// Returns whether an instance has failed recently, and none has become ready since. Maintenance ends some tasks as lost.
    fn has_failed(&self, service: &Service) -> bool {
        standing_failure(service, self.view.now).is_some_and(|failure| {
            let is_shut_down = failure.cause() == EndCause::Lost
                && self.has_withheld_host
                && self.host_of(failure.agent).is_none_or(|host| self.released.contains(host));
            !is_shut_down
        })
    }

    fn origin(&self, service: &Service, status: &Status, has_failed: bool) -> Origin {
        if service.is_removed || status.desired == 0 {
            return Origin::Planned;
        }
        if let Some(Link::AbsentHost(host)) = self.survey.link(service, status)
            && let origin @ Origin::AbsentHost(_) = self.of_hosts([&host])
        {
            return origin;
        }
        let is_sick = |instance: &Arc<Instance>| {
            instance.stopping.is_none()
                && instance.silence.is_none()
                && instance.tasks.iter().any(|task| task.health_failures() > 0)
        };
        if status.serving >= status.desired || has_failed || service.instances.values().any(is_sick)
        {
            return Origin::Own;
        }
        let is_draining = |agent: &AgentId| {
            self.view.cluster.agents.get(agent).is_some_and(|agent| agent.drain.is_some())
        };
        let lacks_agent = status.demand.is_some() || status.volume_obstacle.is_some();
        let has_shortage = [Code::SERVICE_DOWN, Code::SERVICE_DEGRADED]
            .iter()
            .any(|code| self.survey.verdict(&code.key(service.id.as_str())).is_some());
        let changing = service.instances.values().filter(|it| is_in_transition(it, self.view.now));
        let is_overdue = |code: Code| {
            let open = self.state.platform.conditions.open.get(&code.key(service.id.as_str()));
            open.is_some_and(|condition| self.view.now.since_ms(condition.start) >= WITHHELD_MS)
        };
        let is_released =
            |agent: &AgentId| self.host_of(*agent).is_some_and(|host| self.released.contains(host));
        let is_on_withheld_host = tied_agents(service, status)
            .iter()
            .any(|agent| is_released(agent) || is_draining(agent));
        // The withheld host may have nothing to do with it.
        let may_need_withheld_host = lacks_agent
            && self.has_withheld_host
            && service.rollout.is_none()
            && !is_overdue(Code::SERVICE_DEGRADED);
        let is_withheld = is_on_withheld_host || may_need_withheld_host;
        let is_planned = is_withheld && !is_overdue(Code::SERVICE_DOWN)
            || status.hold == Some(Hold::Data(DataHold::Transfer))
            || service.rollout.is_some() && !has_shortage
            || status.serving + changing.count() >= status.desired;
        if is_planned { Origin::Planned } else { Origin::Own }
    }
}

fn dependencies(service: &Service) -> impl Iterator<Item = Path> {
    let awaited = service.current.spec.lifecycle.waits_for.iter();
    let siblings = awaited.filter_map(|it| service.id.parent()?.join(&it.service).ok());
    siblings.chain(service.current.spec.dependencies.iter().cloned())
}

/// Returns whether an instance is starting, or is stopping because of a request.
fn is_in_transition(instance: &Instance, now: Time) -> bool {
    let since = match instance.stopping {
        Some(stopping) => {
            use StopCause::{Preempted, TaskFailed, Unhealthy};
            (!matches!(stopping.cause, Unhealthy | TaskFailed | Preempted))
                .then_some(stopping.kill_at)
        }
        None => instance.ready_at.is_none().then_some(instance.launched_at),
    };
    instance.silence.is_none()
        && !instance.is_stopped()
        && since.is_some_and(|at| now.since_ms(at) < TRANSITION_MS)
}

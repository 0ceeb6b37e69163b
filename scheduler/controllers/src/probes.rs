//! Finds the agents of service instances and proxies that have stopped responding, long before their ping timeouts expire.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::State;
use scheduler_core::volumes::restore::may_lack_events;
use statemachine::{AgentId, Session};

use crate::{Controller, Status};

/// The interval between probes of an agent.
const INTERVAL_MS: u64 = 2000;
/// Lengthens the interval in large clusters, so that the leader sends at most 1,000 probes per second.
const INTERVAL_PER_AGENT_MS: u64 = 1;
/// An agent is silent once it has sent nothing since this many probes.
pub const UNANSWERED_MAX: u8 = 2;
const TIMEOUT_MS: u64 = 10_000;

type Round<'a> = crate::Round<'a, Order, Vec<Probe>>;

/// The controller.
#[derive(Debug, Default)]
pub struct Probes {
    examined: State,
    /// The agents that run service instances in that state.
    hosts: BTreeSet<AgentId>,
    probed_ms: u64,
    silent: BTreeMap<AgentId, Session>,
    /// What the scheduler has last received. It can outlive this controller, so that is unknown at first.
    reported: Option<BTreeMap<AgentId, Session>>,
    reporting: Option<BTreeMap<AgentId, Session>>,
}

/// A message to agents or to the scheduler.
#[derive(Debug, PartialEq, Eq)]
pub enum Order {
    /// Pings agents. Its outcome lists those that have an open stream.
    Ping(BTreeSet<AgentId>),
    /// Passes the silent agents to the built-in scheduler, which decides about their instances.
    Report(BTreeMap<AgentId, Session>),
}

/// An agent's stream at the time of a ping.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    pub agent: AgentId,
    pub session: Session,
    /// The number of earlier pings since the agent's last message.
    pub unanswered: u8,
}

/// The agents that do not respond.
#[derive(Debug, Default)]
pub struct Silence {
    pub agents: BTreeSet<AgentId>,
    /// The agents whose instances no longer count as serving from this round on.
    pub newly_reported: Vec<AgentId>,
}

impl Controller for Probes {
    /// The agents that run a proxy.
    type Reports = Vec<AgentId>;
    type Order = Order;
    type Outcome = Vec<Probe>;
    type Output = Silence;
    const NAME: &str = "probes";
    const PAUSE_MS: u64 = INTERVAL_MS;

    fn step(&mut self, round: &mut Round<'_>, proxies: &Vec<AgentId>) -> Silence {
        let serving = self.serving(round);
        let mut agents = serving.clone();
        agents.extend(proxies);
        self.silent.retain(|agent, _| agents.contains(agent));
        let interval_ms = INTERVAL_MS.max(INTERVAL_PER_AGENT_MS * agents.len() as u64);
        if !agents.is_empty()
            && (round.is_ordered("ping") || round.has_uptime(self.probed_ms + interval_ms))
            && let Status::Done(probes) = round.order("ping", TIMEOUT_MS, || Order::Ping(agents))
        {
            let silent = probes.iter().filter(|probe| probe.unanswered >= UNANSWERED_MAX);
            self.silent = silent.map(|probe| (probe.agent, probe.session)).collect();
            self.probed_ms = round.uptime_ms;
        }
        let newly_reported = self.report(round, &serving);
        Silence { agents: self.silent.keys().copied().collect(), newly_reported }
    }
}

impl Probes {
    /// Returns the agents that may run service instances.
    fn serving(&mut self, round: &Round<'_>) -> BTreeSet<AgentId> {
        if !self.examined.services.ptr_eq(&round.state.services) {
            let instances =
                round.state.services.values().flat_map(|service| service.instances.values());
            self.hosts = instances.map(|instance| instance.agent).collect();
        }
        self.examined.clone_from(round.state);
        let mut serving = self.hosts.clone();
        // An adopted agent may run a service that the restore has lost.
        if may_lack_events(round.state) {
            let all = round.view.cluster.agents.iter();
            serving.extend(all.filter_map(|(id, agent)| agent.adoption.map(|_| *id)));
        }
        serving
    }

    /// Sends a changed result of the probes to the scheduler, and returns the agents that it adds.
    fn report(&mut self, round: &mut Round<'_>, serving: &BTreeSet<AgentId>) -> Vec<AgentId> {
        let (mut silent, mut added) = (self.silent.clone(), Vec::new());
        silent.retain(|agent, _| serving.contains(agent));
        if self.probed_ms > 0 && self.reporting.is_none() && self.reported.as_ref() != Some(&silent)
        {
            let earlier = self.reported.take().unwrap_or_default();
            added.extend(silent.keys().filter(|agent| !earlier.contains_key(agent)));
            self.reporting = Some(silent);
        }
        if let Some(silent) = &self.reporting
            && let Status::Done(_) =
                round.order("report", TIMEOUT_MS, || Order::Report(silent.clone()))
        {
            self.reported = self.reporting.take();
        }
        added
    }
}

#[cfg(test)]
mod tests {
    use scheduler_core::model::Scale;
    use scheduler_core::testing::{Harness, spec};

    use super::*;
    use crate::testing::Rig;

    #[test]
    fn the_scheduler_receives_each_change_in_the_silence_of_its_hosts() {
        let mut rig = Rig::<Probes>::new(Harness::new(&["cpus:4;mem:4096"]));
        rig.settle(&Vec::new());
        assert_eq!(rig.wake_in_ms, None, "there is nothing to probe");
        rig.harness.deploy("web", spec(1), Scale::Count(1));
        rig.harness.run(2, |_| ());
        let (agents, session, proxies) = ([AgentId(0), AgentId(7)], Session(1), vec![AgentId(7)]);
        let (none, host) = (BTreeMap::new(), BTreeMap::from([(agents[0], session)]));
        for (unanswered, silent, report) in [
            (0, 0, Some(none.clone())),
            (1, 0, None),
            (2, 2, Some(host)),
            (2, 2, None),
            (0, 0, Some(none)),
        ] {
            rig.pass_ms(INTERVAL_MS);
            rig.settle(&proxies);
            let probes = agents.map(|agent| Probe { agent, session, unanswered });
            rig.complete(|order| *order == Order::Ping(agents.into()), probes.into());
            assert_eq!(rig.settle(&proxies).agents.len(), silent);
            if let Some(report) = report {
                assert_eq!(rig.complete(|_| true, Vec::new()), Order::Report(report));
            }
            rig.settle(&proxies);
            assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(INTERVAL_MS)));
        }
    }
}

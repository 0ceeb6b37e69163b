//! Finds the agents of service instances and proxies that have stopped responding, long before their ping timeouts expire.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use statemachine::{AgentId, Session};
use tokio_util::task::AbortOnDropHandle;

use super::master::Master;
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;

/// The interval between probes of an agent.
const INTERVAL: Duration = Duration::from_secs(2);
/// Lengthens the interval in large clusters, so that the leader sends at most 1,000 probes per second.
const INTERVAL_PER_AGENT: Duration = Duration::from_millis(1);
/// An agent is silent once it has sent nothing since this many probes.
const UNANSWERED_MAX: u8 = 2;

/// Probes agents whenever this master leads. Dropping the handle stops it.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut hosts = Hosts::default();
        // The sessions in a report belong to one term, so those of the next leadership always differ.
        let (mut reported, mut probed) = (BTreeMap::new(), 0);
        loop {
            tokio::time::sleep(INTERVAL.max(INTERVAL_PER_AGENT * probed)).await;
            let LeaderStatus::Leading(term) = master.leadership.now() else {
                (hosts, probed) = (Hosts::default(), 0);
                continue;
            };
            let machines = master.committed.machines();
            hosts.update(&machines.scheduler);
            let mut serving = hosts.agents.clone();
            // An adopted agent may run a service that the restore has lost.
            let all =
                machines.scheduler.restored_at.iter().flat_map(|_| &machines.cluster.state.agents);
            serving.extend(all.filter_map(|(id, agent)| agent.adoption.map(|_| *id)));
            let mut agents = serving.clone();
            agents.extend(master.ingress.lock().agents.keys());
            probed = agents.len() as u32;
            let mut silent = probe(&master, &agents);
            master.feed.silent.send_replace(silent.keys().copied().collect());
            silent.retain(|agent, _| serving.contains(agent));
            if silent != reported && report(&master, term, silent.clone()).await {
                for agent in silent.keys().filter(|it| !reported.contains_key(*it)) {
                    let agent = master.committed.state().agent_text(*agent);
                    tracing::warn!(
                        agent,
                        "agent does not respond; its instances do not count as serving"
                    );
                }
                reported = silent;
            }
        }
    }))
}

/// The agents that run service instances.
#[derive(Default)]
struct Hosts {
    state: scheduler_core::State,
    agents: BTreeSet<AgentId>,
}

impl Hosts {
    fn update(&mut self, state: &scheduler_core::State) {
        if !self.state.services.ptr_eq(&state.services) {
            let instances = state.services.values().flat_map(|it| it.instances.values());
            self.agents = instances.map(|it| it.agent).collect();
        }
        self.state = state.clone();
    }
}

/// Pings the agents, and returns those that did not respond to the earlier pings.
fn probe(master: &Master, agents: &BTreeSet<AgentId>) -> BTreeMap<AgentId, Session> {
    let silent = |agent: &AgentId| {
        let (session, unanswered) = master.streams.probe(*agent, UNANSWERED_MAX)?;
        (unanswered >= UNANSWERED_MAX).then_some((*agent, session))
    };
    agents.iter().filter_map(silent).collect()
}

async fn report(master: &Master, term: u64, silent: BTreeMap<AgentId, Session>) -> bool {
    let reported =
        master.inbox.transact(term, 0, Caller::default(), |it| it.report_silence(silent));
    reported.await.is_ok()
}

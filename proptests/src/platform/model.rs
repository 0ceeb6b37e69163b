//! The state that the simulation shares with the adapters of all masters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::channel::mpsc;
use platform_state::Sealed;
use scheduler_core::State;
use statemachine::{AgentId, Session, Time};

use super::acme::Server;
use super::proxies::Proxies;
use super::receiver::Receiver;
use crate::cluster::EPOCH_MS;
use crate::executor::lock;
use crate::invariants::platform::seal;
use crate::invariants::{Oracle, Violation};
use crate::network::Network;
use crate::rng::Rng;
use crate::sim_event::Endpoint;

/// A handle on the surroundings. Clones share them.
#[derive(Clone, Debug)]
pub struct Platform(pub(super) Arc<Mutex<Model>>);

#[derive(Debug)]
pub(super) struct Model {
    pub(super) rng: Rng,
    /// The true date at the latest tick.
    pub(super) date: Time,
    pub(super) is_healed: bool,
    pub(super) server: Server,
    pub(super) receiver: Receiver,
    pub(super) proxies: Proxies,
    pub(super) agents: BTreeMap<AgentId, AgentStream>,
    /// The generation of the CA in the masters' `--node-dir`, which a restore does not revert.
    pub(super) generation: u64,
    pub(super) violations: Vec<Violation>,
    pub(super) listeners: Vec<mpsc::Sender<()>>,
    /// The active encryption key.
    key: Option<u64>,
}

/// The stream of an agent that the masters consider connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AgentStream {
    pub(super) address: std::net::Ipv4Addr,
    pub(super) session: Session,
    /// Whether it is broken, which a master can take seconds to detect.
    pub(super) is_broken: bool,
    pub(super) unanswered: u8,
}

impl Platform {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Model {
            rng: Rng::new(seed ^ 0xac3e),
            date: Time(EPOCH_MS),
            is_healed: false,
            server: Server::default(),
            receiver: Receiver::default(),
            proxies: Proxies::default(),
            agents: BTreeMap::new(),
            generation: 0,
            violations: Vec::new(),
            listeners: Vec::new(),
            key: None,
        })))
    }

    /// Records the state after a newly committed entry.
    pub(crate) fn committed(&self, state: &State) {
        let (model, platform) = (&mut *lock(&self.0), &state.platform);
        model.key = platform.secrets.key;
        model.generation = model
            .generation
            .max(platform.nodes.authority().map_or(0, |authority| authority.generation));
        model.server.committed(&platform.ingress);
        model.receiver.committed(&platform.webhooks);
        if model.proxies.publish(state) {
            model.notify();
        }
    }

    /// Passes the observations so far to the oracle.
    pub(crate) fn report(&self, oracle: &mut Oracle) {
        let model = &mut *lock(&self.0);
        model.violations.drain(..).for_each(|violation| oracle.record(Err(violation)));
        for notification in model.receiver.accepted.drain(..) {
            oracle.services.notified(notification.at, notification.number);
        }
    }

    /// Updates the reports of proxies and agents.
    pub(crate) fn tick(
        &self,
        oracle: &mut Oracle,
        network: &Network,
        now_ms: u64,
        is_healed: bool,
    ) {
        self.report(oracle);
        let model = &mut *lock(&self.0);
        (model.date, model.is_healed) = (Time(EPOCH_MS + now_ms), is_healed);
        let earlier = std::mem::take(&mut model.agents);
        model.agents.extend(oracle.state().agents.values().filter_map(|agent| {
            let session = agent.session()?;
            let stream = network.stream(session)?;
            let Endpoint::Agent(host) = stream.client.0 else { return None };
            let unanswered = earlier
                .get(&agent.id)
                .filter(|known| known.session == session)
                .map_or(0, |known| known.unanswered);
            Some((
                agent.id,
                AgentStream {
                    address: [198, 51, 100, host].into(),
                    session,
                    is_broken: stream.broken,
                    unanswered,
                },
            ))
        }));
        if model.proxies.tick(is_healed, &mut model.rng) || model.agents != earlier {
            model.notify();
        }
    }

    /// Makes the ACME server lose its accounts.
    pub(crate) fn lose_accounts(&self) {
        lock(&self.0).server.lose_accounts();
    }
}

impl Model {
    /// Returns whether a fault of this probability occurs.
    pub(super) fn has_fault(&mut self, per_thousand: u64) -> bool {
        !self.is_healed && self.rng.chance(per_thousand)
    }

    pub(super) fn seal(&mut self, plaintext: u64) -> Sealed {
        seal(self.key, plaintext, &mut self.rng)
    }

    fn notify(&mut self) {
        self.listeners.retain_mut(|listener| {
            !listener.try_send(()).is_err_and(|error| error.is_disconnected())
        });
    }
}

//! Chooses commands about secrets, keys, subnets and addresses.

use std::net::Ipv4Addr;
use std::sync::Arc;

use platform_state::network::{self, Settings};
use platform_state::secrets::{self, Replacement};
use scheduler_core::services::secrets::collection;
use statemachine::{AgentId, Time};

use super::{Order, seal};
use crate::client::definition::SECRET;
use crate::invariants::platform::{Fact, plaintext};
use crate::rng::Rng;

pub(super) fn secret(state: &scheduler_core::State, now: Time, rng: &mut Rng) -> Option<Order> {
    let key = state.platform.secrets.key;
    let (command, fact) = match rng.below(7) {
        0 | 1 => {
            let content = rng.next_u64();
            let name: Arc<str> = format!("kept/{content:x}").into();
            let (fact, value) = (Fact::Secret(name.clone(), content), seal(key, content, rng));
            let (same_as, deploys, force) = (None, true, false);
            (secrets::Command::SetSecret { name, value, same_as, deploys, force }, Some(fact))
        }
        2 => (secrets::Command::RemoveSecret { name: SECRET.into() }, None),
        3 => (collection(state, now)?, None),
        4 => (secrets::Command::ActivateKey { key: rng.next_u64() }, None),
        _ => {
            let outdated = state.platform.sealed().into_iter().filter(|it| Some(it.key) != key);
            let values = outdated.map(|it| Replacement::of(&it, seal(key, plaintext(&it), rng)));
            (secrets::Command::ResealValues { values: values.collect() }, None)
        }
    };
    Some((command.into(), fact))
}

pub(super) fn network(state: &network::State, rng: &mut Rng) -> Order {
    let agent = AgentId(rng.below(20) as u32);
    let mut service = || Arc::<str>::from(format!("/service/s{}", rng.below(6)));
    let services = vec![service(), service()];
    let command = match if state.settings.is_some() { rng.below(12) } else { 0 } {
        0 => {
            let subnet_prefix = if rng.chance(800) { 16 } else { 22 };
            let is_encrypted = rng.chance(500);
            network::Command::Configure {
                settings: Settings { subnet_prefix, is_encrypted, ..Settings::default() },
            }
        }
        1..6 => {
            // After a restore, an agent can ask for a subnet that another one has received since.
            let subnets: Vec<_> =
                state.settings.iter().flat_map(|it| it.subnets().take(4)).collect();
            let preferred = rng.pick(&subnets).copied().filter(|_| rng.chance(500));
            let address = Ipv4Addr::new(192, 0, 2, 1 + rng.below(4) as u8);
            network::Command::AssignSubnet { agent, address, public_key: None, preferred }
        }
        6 => {
            let hosts: Vec<_> = state.hosts.keys().copied().collect();
            network::Command::ReleaseSubnet { agent: rng.pick(&hosts).copied().unwrap_or(agent) }
        }
        7..11 => network::Command::AssignAddresses { services },
        _ => network::Command::ReleaseAddresses { services },
    };
    (command.into(), None)
}

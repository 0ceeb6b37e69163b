//! Gives an address to each service on the network, and releases those of the others.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use platform_state::network::Command;
use scheduler_core::State;
use scheduler_core::model::Path;
use scheduler_core::services::{self, Rejection};

use super::{Backoff, Round, changed, settings_of};
use crate::Controller;

/// The maximum number of services in one command.
const SERVICES_MAX: usize = 1000;

/// The controller. A round examines only what has changed since the previous one.
#[derive(Debug, Default)]
pub struct Addresses {
    examined: State,
    /// The services whose address does not match that state.
    pending: BTreeSet<Path>,
    backoff: Backoff,
}

impl Controller for Addresses {
    type Reports = ();
    type Order = Infallible;
    type Outcome = Infallible;
    /// A rejection to log.
    type Output = Option<String>;
    const NAME: &str = "addresses";
    const PAUSE_MS: u64 = 5;

    fn step(&mut self, round: &mut Round<'_>, (): &()) -> Option<String> {
        let (state, network) = (round.state, &round.state.platform.network);
        if network.settings.is_none() || !self.backoff.has_ended(round) {
            return self.backoff.rejection.take();
        }
        self.pending.extend(changed(&self.examined.services, &state.services));
        let reassigned = changed(&self.examined.platform.network.addresses, &network.addresses);
        self.pending.extend(reassigned.filter_map(|id| id.parse::<Path>().ok()));
        self.examined.clone_from(state);
        let has_address = |id: &Path| network.addresses.contains_key(id.as_str());
        let needs_one = |id: &Path| {
            state.services.get(id).is_some_and(|service| settings_of(service).is_some())
        };
        self.pending.retain(|id| needs_one(id) != has_address(id));
        let select = |has: bool| {
            let ids = self.pending.iter().filter(|id| has_address(id) == has).take(SERVICES_MAX);
            let ids: Vec<Arc<str>> = ids.map(|id| id.as_str().into()).collect();
            (!ids.is_empty()).then_some(ids)
        };
        if let Some(services) = select(true) {
            round.commit(Command::ReleaseAddresses { services });
        }
        if let Some(services) = select(false) {
            round.commit(Command::AssignAddresses { services });
        }
        None
    }

    fn rejected(
        &mut self,
        _: &services::Command,
        rejection: &Rejection,
    ) -> Option<services::Command> {
        self.backoff.rejection = Some(rejection.to_string());
        None
    }
}

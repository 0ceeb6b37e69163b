//! Host names and their certificates, and the instances that wait for the ingress's proxies.

pub mod certificates;
pub mod proxies;
pub mod renewals;
#[cfg(test)]
mod tests;
pub mod withdrawals;

use std::collections::BTreeMap;

use platform_state::ingress::{Acme, Issuer};
use scheduler_core::State;
use scheduler_core::ingress::routes;
use scheduler_core::model::Path;

/// Why a certificate was not signed, or a request to the ACME server failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// The text for the operator. No decision depends on it.
    pub cause: String,
    /// Whether the ACME order cannot succeed any more.
    pub is_final: bool,
    /// Whether the server does not know the account.
    pub is_account_missing: bool,
    /// The pause that the server has requested.
    pub retry_after_ms: u64,
}

impl Failure {
    /// Creates a failure that leaves the ACME order intact.
    pub fn temporary(cause: impl std::fmt::Display) -> Self {
        Self { cause: cause.to_string(), ..Self::default() }
    }
}

/// Returns each routed host name with one of its services.
pub fn routed(state: &State) -> BTreeMap<&str, &Path> {
    let mut hosts = BTreeMap::new();
    for service in state.services.values() {
        hosts.extend(routes(service).iter().map(|route| (route.host.as_str(), &service.id)));
    }
    hosts
}

/// Returns the issuer that the certificates of an ACME server have.
pub fn issuer(acme: &Acme) -> Issuer {
    Issuer::Acme(acme.directory.as_str().into())
}

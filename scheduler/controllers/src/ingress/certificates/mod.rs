//! Gives every routed host a certificate, renews it, and frees the host names that are no longer used.

mod acme;
mod interface;

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::ingress::{Command, Host, Issuer};
use scheduler_core::model::Path;
use scheduler_core::services::{self, Rejection, host_owner};
use statemachine::Time;

use self::acme::{Attempts, uses_acme};
use self::interface::Round;
pub use self::interface::{Notice, Order, Outcome, Product, Reports};
use super::routed;
use crate::{Controller, Status};

/// The maximum number of host names that a round signs for, claims or releases.
const BATCH_MAX: usize = 32;
const SIGNING_TIMEOUT_MS: u64 = 60_000;
/// The pause after the cluster's own CA could not sign, which means that its key is missing.
const SIGNING_PAUSE_MS: u64 = 5000;

/// The controller.
#[derive(Debug, Default)]
pub struct Certificates {
    attempts: Attempts,
    signing_paused_until_ms: u64,
}

impl Controller for Certificates {
    type Reports = Reports;
    type Order = Order;
    type Outcome = Outcome;
    type Output = Vec<Notice>;
    const NAME: &str = "certificates";

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) -> Vec<Notice> {
        let (state, hosts) = (&round.state.platform.ingress, routed(round.state));
        claim(round, &hosts);
        let assigned = hosts.keys().filter_map(|host| Some(state.hosts.get_key_value(*host)?.0));
        let (unsigned, served): (Vec<_>, Vec<_>) =
            assigned.partition(|host| needs_signature(round, reports, host));
        // Signatures come first, so that they cannot replace an ACME certificate of the same round.
        let mut notices = Vec::from_iter(self.sign(round, &unsigned));
        self.attempts.step(round, reports, &served, &mut notices);
        prune(round, &hosts);
        notices
    }

    /// Turns a certificate that cannot be stored into a failure, so that its order backs off.
    fn rejected(
        &mut self,
        command: &services::Command,
        rejection: &Rejection,
    ) -> Option<services::Command> {
        let services::Command::Platform(platform_state::Command::Ingress(command)) = command else {
            return None;
        };
        let Command::StoreCertificate { host, certificate } = command else { return None };
        let (host, cause) = (host.clone(), rejection.to_string());
        let failure =
            Command::FailCertificateOrder { host, cause, is_final: false, requested_ms: 0 };
        (certificate.issuer != Issuer::Cluster).then(|| services::Command::Platform(failure.into()))
    }
}

impl Certificates {
    /// Has the cluster's CA sign, once that CA is committed.
    fn sign(&mut self, round: &mut Round<'_>, hosts: &[&Arc<str>]) -> Option<Notice> {
        if hosts.is_empty() || !round.has_uptime(self.signing_paused_until_ms) {
            return None;
        }
        let (authority, at) = (&round.state.platform.ingress.authority, round.calendar);
        for host in hosts.iter().take(if authority.is_some() { BATCH_MAX } else { 1 }) {
            let host = Arc::clone(host);
            let order = || match authority.clone() {
                Some(authority) => Order::Sign { host: host.clone(), authority, at },
                None => Order::CreateAuthority,
            };
            let cause = match round.order(format!("sign {host}"), SIGNING_TIMEOUT_MS, order) {
                Status::Done(Ok(Product::Authority(authority))) => {
                    round.commit(Command::CreateIngressAuthority { authority });
                    continue;
                }
                Status::Done(Ok(Product::Certificate(certificate))) => {
                    round.commit(Command::StoreCertificate { host, certificate });
                    continue;
                }
                Status::Running | Status::Done(Ok(_)) => continue,
                Status::Done(Err(failure)) => failure.cause,
                Status::TimedOut => "its key was not sealed in time".to_owned(),
            };
            self.signing_paused_until_ms = round.uptime_ms + SIGNING_PAUSE_MS;
            return Some(Notice::SigningFailed { host, cause });
        }
        None
    }
}

/// Returns whether the cluster's CA must sign. It replaces a certificate of an ACME server only once that has expired,
/// or on request.
fn needs_signature(round: &mut Round<'_>, reports: &Reports, host: &str) -> bool {
    let state = &round.state.platform.ingress;
    state.uploaded(host).is_none()
        && state.certificates.get(host).is_none_or(|stored| {
            let is_requested = stored.renew_at == Time(0) && !uses_acme(state, host);
            let is_postdated =
                stored.expires_at > round.calendar.after_ms(reports.signed_validity_ms);
            round.is_date_due(stored.expires_at)
                || is_requested
                || stored.issuer == Issuer::Cluster
                    && (round.is_date_due(stored.renew_at) || is_postdated)
        })
}

/// Assigns the host names that a rollback has brought back.
fn claim(round: &mut Round<'_>, hosts: &BTreeMap<&str, &Path>) {
    let state = &round.state.platform.ingress;
    let free = hosts.iter().filter(|(host, service)| {
        !state.hosts.contains_key(**host)
            && state.foreign_owner(host, host_owner(service)).is_none()
    });
    for (host, service) in free.take(BATCH_MAX) {
        let owner = Host { namespace: host_owner(service).into(), is_reserved: false };
        round.commit(Command::AssignHost { host: Arc::from(*host), owner });
    }
}

/// Frees the unrouted host names whose certificates have expired, and deletes a retired upload that has been replaced.
fn prune(round: &mut Round<'_>, hosts: &BTreeMap<&str, &Path>) {
    let (state, now) = (&round.state.platform.ingress, round.calendar);
    let abandoned = state.hosts.iter().filter(|(name, owner)| {
        !owner.is_reserved
            && !hosts.contains_key(&***name)
            && state
                .certificates
                .get(*name)
                .is_none_or(|stored| round.is_date_due(stored.expires_at))
    });
    for (host, _) in abandoned.take(BATCH_MAX).collect::<Vec<_>>() {
        round.commit(Command::ReleaseHost { host: host.clone(), unless_reserved: true });
    }
    let replaced = state.certificates.iter().find(|(name, stored)| {
        stored.issuer == Issuer::Retired
            && (round.is_date_due(stored.expires_at)
                || !hosts.keys().any(|host| state.stands_in(name, host, now)))
    });
    if let Some((host, _)) = replaced {
        round.commit(Command::DeleteRetiredCertificate { host: host.clone() });
    }
}

//! Gives every routed host a certificate, renews it, and frees the host names that are no longer used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ingress::certificates::{self, Pair};
use platform_state::ingress::{
    AUTHORITY_CONTEXT, Authority, Command, Failure, Host, Issuer, State, names,
};
use scheduler_api::Transaction as _;
use scheduler_core::services::{self, host_owner};
use statemachine::Time;
use tokio_util::task::AbortOnDropHandle;

use super::hosts::routed;
use super::orders;
use super::store::Store;
use crate::leader::Caller;
use crate::service::master::Master;

const INTERVAL: Duration = Duration::from_millis(250);
/// The pause after the cluster's own CA could not sign, which means that its key is missing.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
const CONCURRENT_ORDERS_MAX: usize = 4;

/// Runs until it is dropped.
pub(super) async fn maintain(master: &Arc<Master>, term: u64) {
    let store = Store { master, term };
    let mut running: BTreeMap<String, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        // A task that has finished is pruned first, so that the state includes its result.
        running.retain(|_, it| !it.is_finished());
        let (machines, now) = (master.committed.machines(), master.calendar_time());
        let (state, hosts) = (&machines.scheduler.platform.ingress, routed(&machines.scheduler));
        // Backoffs run on the journal's time.
        let journal_time = master.now();
        let is_delayed = |it: &Failure| it.retry_at > journal_time;
        // The first order registers the account, so its failure delays all hosts.
        let maximum = if state.acme.as_ref().is_some_and(|it| it.account.is_some()) {
            CONCURRENT_ORDERS_MAX
        } else {
            usize::from(!state.failures.values().any(is_delayed))
        };
        for (host, service) in &hosts {
            let result = if !state.hosts.contains_key(*host) {
                claim(store, state, host, host_owner(service)).await
            } else if needs_signature(state, host, now) {
                sign(store, host).await
            } else {
                if needs_order(state, host, now)
                    && !state.failures.get(*host).is_some_and(is_delayed)
                    && running.len() < maximum
                    && !crate::service::backups::recovery::is_rehearsal(master)
                    && !running.contains_key(*host)
                {
                    let task = tokio::spawn(orders::run(master.clone(), term, Arc::from(*host)));
                    running.insert((*host).to_owned(), AbortOnDropHandle::new(task));
                }
                Ok(())
            };
            if let Err(cause) = result {
                tracing::warn!(host, cause, "cannot sign a certificate");
                tokio::time::sleep(FAILURE_PAUSE).await;
                break;
            }
        }
        let is_abandoned = |(name, host): &(&Arc<str>, &Host)| {
            !host.is_reserved
                && !hosts.contains_key(&***name)
                && state.certificates.get(*name).is_none_or(|it| it.expires_at <= now)
        };
        let abandoned = state.hosts.iter().find(is_abandoned).map(|(name, _)| name.clone());
        if let Some(name) = abandoned {
            release(store, name).await;
        }
        let mut retired = state.certificates.iter().filter(|(_, it)| it.issuer == Issuer::Retired);
        let replaced = retired.find(|(name, it)| {
            it.expires_at <= now || !hosts.keys().any(|host| state.stands_in(name, host, now))
        });
        if let Some(host) = replaced.map(|(name, _)| name.clone()) {
            // The next leader tries again.
            let _ = store.commit(Command::DeleteRetiredCertificate { host }).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn is_ordered_by_acme(state: &State, host: &str) -> bool {
    state.acme.is_some() && names::is_public(host)
}

/// Returns whether the cluster's CA must sign. It replaces a certificate of an ACME server only once that has expired,
/// or on request.
fn needs_signature(state: &State, host: &str, now: Time) -> bool {
    state.uploaded(host).is_none()
        && state.certificates.get(host).is_none_or(|it| {
            let is_requested = it.renew_at == Time(0) && !is_ordered_by_acme(state, host);
            let is_postdated = it.expires_at > now.after_ms(certificates::SIGNED_VALIDITY * 1000);
            it.expires_at <= now
                || is_requested
                || it.issuer == Issuer::Cluster && (it.renew_at <= now || is_postdated)
        })
}

fn needs_order(state: &State, host: &str, now: Time) -> bool {
    let issuer = state.acme.as_ref().map(|it| Issuer::Acme(it.directory.as_str().into()));
    let is_current = state
        .certificates
        .get(host)
        .is_some_and(|it| Some(&it.issuer) == issuer.as_ref() && it.renew_at > now);
    is_ordered_by_acme(state, host)
        && (!is_current || state.orders.contains_key(host))
        && state.uploaded(host).is_none()
}

/// Assigns a host name that a rollback has brought back.
async fn claim(store: Store<'_>, state: &State, host: &str, group: &str) -> Result<(), String> {
    if state.foreign_owner(host, group).is_some() {
        return Ok(());
    }
    let owner = Host { namespace: group.into(), is_reserved: false };
    store.commit(Command::AssignHost { host: host.into(), owner }).await
}

async fn release(store: Store<'_>, host: Arc<str>) {
    let Store { master, term } = store;
    let deciding = master.inbox.transact(term, 0, Caller::default(), move |it| {
        let state = it.states().0;
        let is_reserved = state.platform.ingress.hosts.get(&host).is_some_and(|it| it.is_reserved);
        if !is_reserved && !routed(state).contains_key(&*host) {
            // An operator may have released it meanwhile.
            let _ = it.decide(&services::Command::Platform(
                Command::ReleaseHost { host, unless_reserved: true }.into(),
            ));
        }
    });
    // The next leader tries again.
    let _ = deciding.await;
}

async fn sign(store: Store<'_>, host: &str) -> Result<(), String> {
    let stored = || store.master.committed.machines().scheduler.platform.ingress.authority.clone();
    if stored().is_none() {
        let cluster = store.master.journal.identity().cluster_id;
        let pair = certificates::create_authority(&cluster, store.seconds())
            .map_err(|it| it.to_string())?;
        let key = store.seal(AUTHORITY_CONTEXT, pair.key.as_bytes()).await?;
        let authority = Authority { certificate: pair.chain, key };
        store.commit(Command::CreateIngressAuthority { authority }).await?;
    }
    let authority = stored().ok_or("the CA is not committed yet")?;
    let key = store.open_text(AUTHORITY_CONTEXT, &authority.key)?;
    let authority = Pair { chain: authority.certificate.clone(), key };
    let pair =
        certificates::sign(&authority, host, store.seconds()).map_err(|it| it.to_string())?;
    store.commit(store.prepare(host, &pair, Issuer::Cluster).await?).await
}

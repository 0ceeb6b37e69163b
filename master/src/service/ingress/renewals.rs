//! Moves each renewal into the window that the ACME server suggests. A new leader asks about every certificate again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ingress::acme::{CHECK_INTERVAL, Client, Error};
use platform_state::ingress::{Acme, Certificate, Command, Issuer, State};
use statemachine::Time;
use tokio::time::{Instant, sleep, timeout};

use super::orders::connect;
use super::store::Store;
use crate::service::master::Master;

const INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The first pause in all requests after one has failed. It doubles with each further failure.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

/// When to ask next, by the host and the expiry of its certificate.
type Schedule = BTreeMap<(Arc<str>, Time), Instant>;

/// Runs until it is dropped.
pub(super) async fn follow(master: &Master, term: u64) {
    let (store, mut schedule, mut backoff) =
        (Store { master, term }, Schedule::new(), FAILURE_PAUSE);
    loop {
        sleep(INTERVAL).await;
        let state = master.committed.machines().scheduler.platform.ingress.clone();
        match check_due(store, &state, &mut schedule).await {
            Ok(0) => {}
            Ok(_) => backoff = FAILURE_PAUSE,
            Err(error) => {
                tracing::warn!(%error, "cannot get renewal information; the renewals keep their times");
                sleep(backoff.max(error.retry_after)).await;
                backoff = (backoff * 2).min(CHECK_INTERVAL);
            }
        }
    }
}

/// Returns the number of certificates that it has checked.
async fn check_due(
    store: Store<'_>,
    state: &State,
    schedule: &mut Schedule,
) -> Result<usize, Error> {
    let Some(acme) = state.acme.as_ref().filter(|it| it.account.is_some()) else { return Ok(0) };
    let (issuer, now) =
        (Issuer::Acme(acme.directory.as_str().into()), store.master.calendar_time());
    schedule.retain(|(_, expires_at), _| *expires_at > now);
    let (mut client, mut count) = (None, 0);
    for (host, certificate) in &state.certificates {
        let key = (host.clone(), certificate.expires_at);
        let is_due = schedule.get(&key).is_none_or(|at| *at <= Instant::now());
        if is_due && certificate.issuer == issuer && certificate.expires_at > now {
            // A certificate that the server does not know must not hold up the others.
            schedule.insert(key.clone(), Instant::now() + CHECK_INTERVAL);
            let checking = Box::pin(check(store, (acme, &mut client), host, certificate));
            let late = |_| "the ACME server did not respond in time".to_owned();
            let pause = timeout(REQUEST_TIMEOUT, checking).await.map_err(late)??;
            schedule.insert(key, Instant::now() + pause);
            count += 1;
        }
    }
    Ok(count)
}

/// Returns when to ask again.
async fn check(
    store: Store<'_>,
    (acme, client): (&Acme, &mut Option<Client>),
    host: &Arc<str>,
    certificate: &Certificate,
) -> Result<Duration, Error> {
    let client = match client {
        Some(client) => client,
        None => client.insert(connect(store, acme).await?),
    };
    let advice = client.advice(&certificate.chain).await?;
    if let Some(renew_at) =
        advice.renew_at.map(|it| Time(it * 1000)).filter(|it| *it != certificate.renew_at)
    {
        let (host, chain) = (host.clone(), certificate.chain.clone());
        store.commit(Command::ScheduleRenewal { host, chain, renew_at }).await?;
    }
    Ok(advice.check_after)
}

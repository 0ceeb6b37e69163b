//! Obtains one certificate by ACME. Each step is committed before the next, so a new leader continues the same order.

use std::sync::Arc;
use std::time::Duration;

use ingress::acme::{self, Client, Error};
use ingress::certificates::{self, Pair};
use ingress::config::Entry;
use platform_state::ingress::{
    ACCOUNT_CONTEXT, Acme, Challenge, Command, EXTERNAL_CONTEXT, Issuer, Order, State, key_context,
};
use tokio::time::{sleep, timeout};

use super::source::key;
use super::store::Store;
use crate::service::master::Master;

/// The time for one attempt. The next one continues the order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// How long an order waits for all proxies to serve its challenge.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn state(master: &Master) -> State {
    master.committed.machines().scheduler.platform.ingress.clone()
}

/// Places or continues a host's order, and commits its result.
pub(super) async fn run(master: Arc<Master>, term: u64, host: Arc<str>) {
    let store = Store { master: &master, term };
    let Some(acme) = state(&master).acme else { return };
    let result = timeout(ORDER_TIMEOUT, Box::pin(obtain(store, &host, acme.clone()))).await;
    let late = |_| Err("the ACME server has not completed the order yet".to_owned().into());
    match result.unwrap_or_else(late) {
        Ok(()) => tracing::info!(%host, "obtained a certificate"),
        // The settings that replaced these start without a backoff.
        Err(_) if state(&master).acme.is_none_or(|it| it.directory != acme.directory) => {}
        Err(Error { mut cause, is_final, retry_after, is_account_missing }) => {
            if is_account_missing
                && let Ok(Ok(())) = timeout(ORDER_TIMEOUT, Box::pin(register(store, acme))).await
            {
                cause.push_str("; the next order uses a new account");
            }
            tracing::warn!(%host, cause, "cannot obtain a certificate");
            let requested_ms = retry_after.as_millis() as u64;
            // It is rejected only if the host no longer needs an order from this master.
            let _ = store
                .commit(Command::FailCertificateOrder { host, cause, is_final, requested_ms })
                .await;
        }
    }
}

/// Connects with the stored account.
pub(super) async fn connect(store: Store<'_>, acme: &Acme) -> Result<Client, Error> {
    let account =
        acme.account.as_ref().ok_or_else(|| "the ACME settings have changed".to_owned())?;
    Client::open(&store.open(ACCOUNT_CONTEXT, account)?, acme.roots.as_deref()).await
}

async fn obtain(store: Store<'_>, host: &Arc<str>, mut acme: Arc<Acme>) -> Result<(), Error> {
    if acme.account.is_none() {
        let context =
            |it: Error| Error { cause: format!("cannot register an account: {it}"), ..it };
        register(store, acme).await.map_err(context)?;
        acme = state(store.master).acme.ok_or_else(|| "ACME was disabled".to_owned())?;
    }
    let client = connect(store, &acme).await?;
    let order = match state(store.master).orders.get(host).cloned() {
        Some(order) => Order::clone(&order),
        None => place(store, &client, host, acme.clone()).await?,
    };
    if order.challenge.is_some() {
        // The server may still reach a proxy that has it.
        let _ = timeout(CHALLENGE_TIMEOUT, await_challenge(store.master, host)).await;
    }
    let key = store.open_text(&key_context(host), &order.key)?;
    let pair = Pair { chain: client.complete(&order.url, host, &key).await?, key };
    match certificates::check(&pair, host, store.seconds()) {
        // Time repairs that error, which `prepare` reports.
        Ok(_) | Err(certificates::Error::Early) => {}
        Err(error) => return Err(Error::ending(error)),
    }
    Ok(store.commit(store.prepare(host, &pair, issuer(&acme)).await?).await?)
}

fn issuer(acme: &Acme) -> Issuer {
    Issuer::Acme(acme.directory.as_str().into())
}

async fn register(store: Store<'_>, acme: Arc<Acme>) -> Result<(), Error> {
    let external = acme.external.as_ref();
    let key = external.map(|it| store.open(EXTERNAL_CONTEXT, &it.key)).transpose()?;
    let external = external.map(|it| it.id.as_str()).zip(key.as_deref());
    let server = (acme.directory.as_str(), acme.roots.as_deref());
    let credentials = acme::register(server, acme.email.as_deref(), external).await?;
    let account = store.seal(ACCOUNT_CONTEXT, &credentials).await?;
    Ok(store.commit(Command::RegisterAcmeAccount { acme, account }).await?)
}

async fn place(
    store: Store<'_>,
    client: &Client,
    host: &Arc<str>,
    acme: Arc<Acme>,
) -> Result<Order, Error> {
    let replaced =
        state(store.master).certificates.get(host).filter(|it| it.issuer == issuer(&acme)).cloned();
    let replaced = replaced.as_ref().map(|it| it.chain.as_str());
    let placed = client.place(host, acme.profile.as_deref(), replaced).await?;
    let order = Order {
        key: store.seal(&key_context(host), placed.key.as_bytes()).await?,
        url: placed.url,
        challenge: placed.challenge.map(|(token, response)| Challenge { token, response }),
    };
    store
        .commit(Command::OrderCertificate { host: host.clone(), acme, order: order.clone() })
        .await?;
    Ok(order)
}

/// Waits until every proxy serves the challenge of a host.
async fn await_challenge(master: &Master, host: &str) {
    let is_published =
        || master.feed.published.borrow().table.get::<Entry>(&key("challenge", host)).is_some();
    while !is_published() {
        sleep(POLL_INTERVAL).await;
    }
    let version = master.ingress.lock().version;
    let is_confirmed = || master.ingress.lock().have_confirmed(version, None);
    while !is_confirmed() {
        sleep(POLL_INTERVAL).await;
    }
}

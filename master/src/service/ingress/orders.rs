//! Performs the orders of the certificate controller.

use controllers::ingress::certificates::{Order, Product};
use controllers::ingress::{Failure, issuer};
use ingress::acme::{self, Client, Error};
use ingress::certificates::{self, Pair};
use platform_state::ingress::{
    ACCOUNT_CONTEXT, AUTHORITY_CONTEXT, Acme, Authority, Challenge, EXTERNAL_CONTEXT, Issuer,
    key_context,
};

use super::store::Store;

pub(super) async fn perform(store: Store<'_>, order: Order) -> Result<Product, Error> {
    Ok(match order {
        Order::CreateAuthority => {
            let cluster = store.master.journal.identity().cluster_id;
            let pair = certificates::create_authority(&cluster, store.seconds())
                .map_err(|error| error.to_string())?;
            let key = store.seal(AUTHORITY_CONTEXT, pair.key.as_bytes()).await?;
            Product::Authority(Authority { certificate: pair.chain, key })
        }
        Order::Sign { host, authority, at } => {
            let key = store.open_text(AUTHORITY_CONTEXT, &authority.key)?;
            let authority = Pair { chain: authority.certificate.clone(), key };
            let pair = certificates::sign(&authority, &host, at.0 / 1000)
                .map_err(|error| error.to_string())?;
            Product::Certificate(store.prepare(&host, &pair, Issuer::Cluster).await?)
        }
        Order::Register { acme } => {
            let external = acme.external.as_ref();
            let key =
                external.map(|external| store.open(EXTERNAL_CONTEXT, &external.key)).transpose()?;
            let external = external.map(|external| external.id.as_str()).zip(key.as_deref());
            let server = (acme.directory.as_str(), acme.roots.as_deref());
            let credentials = acme::register(server, acme.email.as_deref(), external).await?;
            Product::Account(store.seal(ACCOUNT_CONTEXT, &credentials).await?)
        }
        Order::Place { host, acme, replaced } => {
            let replaced = replaced.as_ref().map(|certificate| certificate.chain.as_str());
            let placed = connect(store, &acme)
                .await?
                .place(&host, acme.profile.as_deref(), replaced)
                .await?;
            Product::Order(platform_state::ingress::Order {
                key: store.seal(&key_context(&host), placed.key.as_bytes()).await?,
                url: placed.url,
                challenge: placed.challenge.map(|(token, response)| Challenge { token, response }),
            })
        }
        Order::Complete { host, acme, order } => {
            let client = connect(store, &acme).await?;
            let key = store.open_text(&key_context(&host), &order.key)?;
            let pair = Pair { chain: client.complete(&order.url, &host, &key).await?, key };
            match certificates::check(&pair, &host, store.seconds()) {
                // Time repairs that error, which `prepare` reports.
                Ok(_) | Err(certificates::Error::Early) => {}
                Err(error) => return Err(Error::ending(error)),
            }
            Product::Certificate(store.prepare(&host, &pair, issuer(&acme)).await?)
        }
    })
}

/// Connects with the stored account.
pub(super) async fn connect(store: Store<'_>, acme: &Acme) -> Result<Client, Error> {
    let account =
        acme.account.as_ref().ok_or_else(|| "no ACME account is registered".to_owned())?;
    Client::open(&store.open(ACCOUNT_CONTEXT, account)?, acme.roots.as_deref()).await
}

pub(super) fn failure(error: Error) -> Failure {
    let Error { cause, is_final, is_account_missing, retry_after } = error;
    let retry_after_ms = u64::try_from(retry_after.as_millis()).unwrap_or(u64::MAX);
    Failure { cause, is_final, is_account_missing, retry_after_ms }
}

//! Orders certificates from an ACME server with HTTP-01 challenges.
//!
//! An order has two steps. Everything that the second needs is returned by the first, so another process can take it.

use std::error::Error as _;
use std::time::Duration;

use http_client::tls::Policy;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, BodyWrapper, ChallengeStatus, ChallengeType,
    ExternalAccountKey, Identifier, NewAccount, NewOrder, Order, OrderStatus,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use crate::certificates;

/// The directory of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// The first and the longest pause between two polls of an order.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(5)];

/// Why a step failed, in words for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl From<instant_acme::Error> for Error {
    fn from(error: instant_acme::Error) -> Self {
        let causes = std::iter::successors(error.source(), |it| (*it).source());
        let all = std::iter::once(error.to_string()).chain(causes.map(ToString::to_string));
        Self(all.collect::<Vec<_>>().join(": "))
    }
}

fn other(error: impl std::fmt::Display) -> Error {
    Error(error.to_string())
}

/// An order that was placed.
pub struct Placed {
    pub url: String,
    /// The key of the future certificate, in PEM.
    pub key: String,
    /// The token and the response that every proxy must serve. `None` if the host is validated already.
    pub challenge: Option<(String, String)>,
}

impl std::fmt::Debug for Placed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Placed").field("url", &self.url).finish_non_exhaustive()
    }
}

/// An account at an ACME server. No method has a timeout of its own.
pub struct Client(Account);

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Client").field(&self.0.id()).finish()
    }
}

/// Prepares a client that trusts the PEM certificates `roots`, or else the public CAs and those of the system.
fn builder(roots: Option<&str>) -> Result<AccountBuilder, Error> {
    let roots = roots.map(certificates::parse_chain).transpose().map_err(other)?;
    let config = roots.map_or(Policy::Public, Policy::Roots).config();
    let connector =
        HttpsConnectorBuilder::new().with_tls_config(config).https_only().enable_http1().build();
    let client =
        HttpClient::builder(TokioExecutor::new()).build::<_, BodyWrapper<bytes::Bytes>>(connector);
    Ok(Account::builder_with_http(Box::new(client)))
}

/// Accepts the server's terms and creates an account. Returns its credentials, for [`Client::open`].
pub async fn register(
    (directory, roots): (&str, Option<&str>),
    email: Option<&str>,
    external: Option<(&str, &[u8])>,
) -> Result<Vec<u8>, Error> {
    let contact = email.map(|it| format!("mailto:{it}"));
    let contact: Vec<&str> = contact.as_deref().into_iter().collect();
    let account = NewAccount {
        contact: &contact,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let external = external.map(|(id, key)| ExternalAccountKey::new(id.to_owned(), key));
    let (_, credentials) =
        builder(roots)?.create(&account, directory.to_owned(), external.as_ref()).await?;
    serde_json::to_vec(&credentials).map_err(other)
}

impl Client {
    /// Connects with the credentials that [`register`] returned.
    pub async fn open(credentials: &[u8], roots: Option<&str>) -> Result<Self, Error> {
        let credentials = serde_json::from_slice(credentials).map_err(other)?;
        Ok(Self(builder(roots)?.from_credentials(credentials).await?))
    }

    /// Places an order. The server validates nothing yet.
    pub async fn place(&self, host: &str) -> Result<Placed, Error> {
        let identifiers = [Identifier::Dns(host.to_owned())];
        let mut order = self.0.new_order(&NewOrder::new(&identifiers)).await?;
        let (url, mut challenge) = (order.url().to_owned(), None);
        let mut authorizations = order.authorizations();
        if let Some(mut authorization) = authorizations.next().await.transpose()?
            && authorization.status != AuthorizationStatus::Valid
        {
            let offered = authorization.challenge(ChallengeType::Http01);
            let offered = offered.ok_or_else(|| other("the server offers no HTTP-01 challenge"))?;
            challenge =
                Some((offered.token.clone(), offered.key_authorization().as_str().to_owned()));
        }
        Ok(Placed { url, key: KeyPair::generate().map_err(other)?.serialize_pem(), challenge })
    }

    /// Continues an order from whatever state it is in, and returns the certificate chain.
    pub async fn complete(&self, url: &str, host: &str, key: &str) -> Result<String, Error> {
        let mut order = self.0.order(url.to_owned()).await?;
        let mut pause = POLL_INTERVALS[0];
        loop {
            match order.state().status {
                OrderStatus::Pending => request_validation(&mut order).await?,
                OrderStatus::Ready => {
                    let request = signing_request(host, key).map_err(other)?;
                    order.finalize_csr(&request).await?;
                }
                OrderStatus::Processing => {}
                OrderStatus::Valid => {
                    let chain = order.certificate().await?;
                    return chain.ok_or_else(|| other("the server sent no certificate"));
                }
                OrderStatus::Invalid => return Err(explain(&mut order).await),
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 3 / 2).min(POLL_INTERVALS[1]);
            // Refreshing would keep the earlier state of the authorization.
            order = self.0.order(url.to_owned()).await?;
        }
    }
}

async fn request_validation(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    if let Some(mut authorization) = authorizations.next().await.transpose()?
        && authorization.status == AuthorizationStatus::Pending
        && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
        && challenge.status == ChallengeStatus::Pending
    {
        match challenge.set_ready().await {
            // The server may have begun or finished since the last poll. The order shows the result.
            Ok(()) | Err(instant_acme::Error::Api(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn signing_request(host: &str, key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut parameters = CertificateParams::new([host.to_owned()])?;
    parameters.distinguished_name = DistinguishedName::new();
    Ok(parameters.serialize_request(&KeyPair::from_pem(key)?)?.der().to_vec())
}

/// Finds out why an order is invalid. The challenge has the more useful message.
async fn explain(order: &mut Order) -> Error {
    let general = order.state().error.clone();
    let mut authorizations = order.authorizations();
    let specific = match authorizations.next().await {
        Some(Ok(it)) => it.challenges.iter().find_map(|it| it.error.clone()),
        _ => None,
    };
    let detail = specific.or(general).and_then(|it| it.detail);
    other(detail.as_deref().unwrap_or("the order is invalid or has expired"))
}

//! Orders certificates from an ACME server with HTTP-01 challenges.
//!
//! An order has two steps. Everything that the second needs is returned by the first, so another process can take it.

mod renewal;
#[cfg(test)]
mod tests;
mod transport;

use std::error::Error as _;
use std::time::Duration;

use http::StatusCode;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, ExternalAccountKey, Identifier,
    NewAccount, NewOrder, Order, OrderStatus,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

pub use self::renewal::{Advice, CHECK_INTERVAL};
use self::transport::{Latest, Transport};

/// The directory of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// The first and the longest pause between two polls of an order, unless the server asks for more.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(5)];
/// A longer pause that the server asks for is left to the caller.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The types of problem that come with a 4xx status, and that a later attempt can avoid.
const TEMPORARY_PROBLEMS: [&str; 3] = [":badNonce", ":orderNotReady", ":rateLimited"];
/// The type of problem with which a server reports that it has lost or deleted the account.
const ACCOUNT_MISSING: &str = "urn:ietf:params:acme:error:accountDoesNotExist";

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct Error {
    /// In words for the operator.
    pub cause: String,
    /// Whether the order cannot succeed. After any other error it must be continued: the server may have issued its
    /// certificate, and limits their number.
    pub is_final: bool,
    /// Whether the server does not know the account.
    pub is_account_missing: bool,
    /// How long the server wants no further attempt.
    pub retry_after: Duration,
}

/// Creates an error that leaves the order intact.
impl From<String> for Error {
    fn from(cause: String) -> Self {
        Self { cause, is_final: false, is_account_missing: false, retry_after: Duration::ZERO }
    }
}

impl Error {
    /// Creates an error that ends the order.
    pub fn ending(cause: impl std::fmt::Display) -> Self {
        Self { is_final: true, ..other(cause) }
    }
}

fn other(error: impl std::fmt::Display) -> Error {
    error.to_string().into()
}

impl Transport {
    /// Classifies the error of the latest request.
    fn error(&self, error: &instant_acme::Error) -> Error {
        let causes = std::iter::successors(error.source(), |it| (*it).source());
        let all = std::iter::once(error.to_string()).chain(causes.map(ToString::to_string));
        let Latest { status, retry_after } = *self.latest();
        let is_busy =
            |it| matches!(it, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
        // Only the ACME server can reject an order, and not a gateway in front of it.
        let is_final = matches!(error, instant_acme::Error::Api(problem)
            if status.is_some_and(|it| it.is_client_error() && !is_busy(it))
                && !problem.r#type.as_ref().is_some_and(|kind| TEMPORARY_PROBLEMS.iter().any(|it| kind.ends_with(it))));
        Error {
            cause: all.collect::<Vec<_>>().join(": "),
            is_final,
            is_account_missing: matches!(error, instant_acme::Error::Api(problem)
                if problem.r#type.as_deref() == Some(ACCOUNT_MISSING)),
            retry_after: retry_after.unwrap_or_default(),
        }
    }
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
pub struct Client {
    account: Account,
    transport: Transport,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Client").field(&self.account.id()).finish()
    }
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
    let transport = Transport::new(roots).map_err(other)?;
    let builder = Account::builder_with_http(Box::new(transport.clone()));
    let created = builder.create(&account, directory.to_owned(), external.as_ref()).await;
    serde_json::to_vec(&created.map_err(|it| transport.error(&it))?.1).map_err(other)
}

impl Client {
    /// Connects with the credentials that [`register`] returned.
    pub async fn open(credentials: &[u8], roots: Option<&str>) -> Result<Self, Error> {
        let credentials = serde_json::from_slice(credentials).map_err(other)?;
        let transport = Transport::new(roots).map_err(other)?;
        let builder = Account::builder_with_http(Box::new(transport.clone()));
        let account =
            builder.from_credentials(credentials).await.map_err(|it| transport.error(&it))?;
        Ok(Self { account, transport })
    }

    fn check<T>(&self, result: Result<T, instant_acme::Error>) -> Result<T, Error> {
        result.map_err(|it| self.transport.error(&it))
    }

    /// Places an order. The server validates nothing yet. `replaced` is the chain that it issued last for this host.
    pub async fn place(
        &self,
        host: &str,
        profile: Option<&str>,
        replaced: Option<&str>,
    ) -> Result<Placed, Error> {
        let mut order = self.new_order(host, profile, replaced).await?;
        let (url, mut challenge) = (order.url().to_owned(), None);
        let mut authorizations = order.authorizations();
        if let Some(mut authorization) = self.check(authorizations.next().await.transpose())?
            && authorization.status != AuthorizationStatus::Valid
        {
            let offered = authorization.challenge(ChallengeType::Http01);
            let offered = offered.ok_or_else(|| other("the server offers no HTTP-01 challenge"))?;
            challenge =
                Some((offered.token.clone(), offered.key_authorization().as_str().to_owned()));
        }
        Ok(Placed { url, key: KeyPair::generate().map_err(other)?.serialize_pem(), challenge })
    }

    async fn new_order(
        &self,
        host: &str,
        profile: Option<&str>,
        replaced: Option<&str>,
    ) -> Result<Order, Error> {
        let identifiers = [Identifier::Dns(host.to_owned())];
        let request = || profile.into_iter().fold(NewOrder::new(&identifiers), NewOrder::profile);
        if let Some(id) = replaced.and_then(renewal::identifier) {
            let error = match self.account.new_order(&request().replaces(id)).await {
                Ok(order) => return Ok(order),
                Err(error) => self.transport.error(&error),
            };
            // The server may have no ARI, or another order or account may hold the certificate.
            let is_answered = self.transport.latest().status.is_some_and(|it| it.is_success());
            if !error.is_final && !is_answered {
                return Err(error);
            }
        }
        self.check(self.account.new_order(&request()).await)
    }

    /// Continues an order from whatever state it is in, and returns the certificate chain.
    pub async fn complete(&self, url: &str, host: &str, key: &str) -> Result<String, Error> {
        let (mut pause, mut validation) = (POLL_INTERVALS[0], None);
        let requested = || self.transport.latest().retry_after.unwrap_or_default();
        loop {
            // Refreshing would keep the earlier state of the authorization.
            let mut order = self.check(self.account.order(url.to_owned()).await)?;
            let of_order = requested();
            match order.state().status {
                OrderStatus::Pending => {
                    self.request_validation(&mut order, &mut validation).await?;
                }
                OrderStatus::Ready => {
                    let request = signing_request(host, key).map_err(Error::ending)?;
                    self.check(order.finalize_csr(&request).await)?;
                }
                OrderStatus::Processing => {}
                OrderStatus::Valid => {
                    let chain = self.check(order.certificate().await)?;
                    return chain.ok_or_else(|| other("the server sent no certificate"));
                }
                OrderStatus::Invalid => return Err(explain(&mut order).await),
            }
            let retry_after = of_order.max(requested());
            if retry_after > PAUSE_MAX {
                return Err(Error {
                    retry_after,
                    ..other("the server is still processing the order")
                });
            }
            tokio::time::sleep(pause.max(retry_after)).await;
            pause = (pause * 3 / 2).min(POLL_INTERVALS[1]);
        }
    }

    /// Asks the server to validate a pending challenge, unless `earlier` has the result of that request.
    async fn request_validation(
        &self,
        order: &mut Order,
        earlier: &mut Option<Result<(), Error>>,
    ) -> Result<(), Error> {
        let mut authorizations = order.authorizations();
        if let Some(mut authorization) = self.check(authorizations.next().await.transpose())?
            && authorization.status == AuthorizationStatus::Pending
            && let Some(mut challenge) = authorization.challenge(ChallengeType::Http01)
            && challenge.status == ChallengeStatus::Pending
        {
            *earlier = Some(match earlier.take() {
                Some(result) => Ok(result?),
                None => match self.check(challenge.set_ready().await) {
                    Err(error) if !error.is_final => return Err(error),
                    // A rejection can mean that the server has begun since the last poll. The next one shows that.
                    result => result,
                },
            });
        }
        Ok(())
    }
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
    Error::ending(detail.as_deref().unwrap_or("the order is invalid or has expired"))
}

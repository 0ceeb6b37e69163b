//! Calls the masters' `/enroll` routes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, LOCATION};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use http_client::tls::{AnyServer, Policy};
use rcgen::KeyPair;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{self, ClientConfig};

use crate::api::{self, Cluster};
use crate::authority::{Authority, Subject, self_signed};
use crate::certificate::{Leaf, Peer};
use crate::clock::now;
use crate::encoding::{pem_blocks, pem_certificates};
use crate::token::JoinToken;
use crate::{Error, NodeDir, lineage};

/// Covers the TCP and TLS handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The number of masters, including those that redirects name, that one call tries.
const ATTEMPTS_MAX: usize = 16;
/// The difference between the clocks of a joining host and a master.
const CLOCK_SKEW_MAX_MS: u64 = 60_000;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A master's certificate that this node cannot verify.
#[derive(Debug, thiserror::Error)]
#[error("{0}; if the masters were restored or have moved, run `mesolith join` with a new token")]
struct Untrusted(io::Error);

/// Why no leader responded.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct Outage {
    cause: String,
    /// Whether the certificate of any master was not trusted.
    has_untrusted_master: bool,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No leader responded. The call may have taken effect, and can be repeated.
    #[error("{0}")]
    Unavailable(Outage),
    /// The call had no effect, and a repetition would fail too.
    #[error("{0}")]
    Rejected(String),
    /// This host's files are unusable.
    #[error(transparent)]
    Local(#[from] Error),
}

/// Fetches a master's CAs without verifying it. Compare their hash with a known one before you trust any of it.
pub async fn fetch_authority(address: &str) -> Result<Cluster, ClientError> {
    let config = Policy::Unverified(AnyServer::Unchecked).builder();
    let client = Client(Arc::new(config.with_no_client_auth()));
    let call = (Method::GET, api::AUTHORITY, Bytes::new());
    Ok(client.call(vec![address.to_owned()], &call, RESPONSE_TIMEOUT).await?.1)
}

/// A master that has the CA of a join token.
#[derive(Clone, Debug)]
pub struct Verified {
    /// Its `host:port`.
    pub master: String,
    /// That CA in PEM.
    pub trusted: String,
    /// The unverified links to the CA's predecessors.
    pub chain: String,
}

/// Finds a master with the token's CA and a clock like this host's.
pub async fn verify_cluster(token: &JoinToken) -> Result<Verified, ClientError> {
    let (mut causes, mut mismatch) = (Vec::new(), None);
    for address in &token.masters {
        let cluster = match fetch_authority(address).await {
            Ok(cluster) => cluster,
            Err(error) => {
                causes.push(error.to_string());
                continue;
            }
        };
        if let Some(trusted) =
            pem_blocks(&cluster.trusted).find(|it| Authority::hash(it) == token.authority)
        {
            check_clock(now().0, cluster.now_ms, address)?;
            let (master, trusted) = (address.clone(), trusted.to_owned());
            return Ok(Verified { master, trusted, chain: cluster.chain.clone() });
        }
        mismatch = Some(ClientError::Rejected(format!(
            "the CA of {address} does not match the token: the CA has been rotated, the token is for another \
             cluster, or the connection is intercepted; create another with `mesolith node token create`"
        )));
    }
    Err(mismatch.unwrap_or_else(|| {
        ClientError::Unavailable(Outage { cause: causes.join("; "), has_untrusted_master: false })
    }))
}

pub(crate) fn check_clock(own_ms: u64, master_ms: u64, address: &str) -> Result<(), ClientError> {
    if own_ms.abs_diff(master_ms) <= CLOCK_SKEW_MAX_MS {
        return Ok(());
    }
    Err(ClientError::Rejected(format!(
        "this host's clock is {} seconds {} that of {address}, so certificates would be invalid; synchronize the \
         clocks, for example with `timedatectl set-ntp true`",
        own_ms.abs_diff(master_ms) / 1000,
        if own_ms > master_ms { "ahead of" } else { "behind" }
    )))
}

/// Joins with the key in `dir`, through the result of [`verify_cluster`], and stores the certificate there.
pub async fn join(
    dir: &NodeDir,
    token: &JoinToken,
    Verified { master, trusted, .. }: &Verified,
    node: &Subject,
) -> Result<(), ClientError> {
    let key = dir.key()?;
    let certificate = self_signed(&KeyPair::from_pem(&key).map_err(Error::from)?, now())?;
    let request =
        api::Join { token: token.id.clone(), secret: token.secret.clone(), node: node.clone() };
    let masters = std::iter::once(master).chain(&token.masters).cloned().collect();
    let client = Client::new(trusted, &certificate, &key)?;
    let (_, cluster) = client.post(masters, api::JOIN, &request, Duration::ZERO).await?;
    Ok(dir.install(&cluster)?)
}

/// Asks the leader how far the node in `dir` has started.
pub async fn status(dir: &NodeDir) -> Result<Cluster, ClientError> {
    post_as(dir, api::RENEW, &api::Renew { wants_node: true, ..api::Renew::default() }).await
}

/// Returns whether the daemon at `address` presents a certificate that lacks a name. Other failures do not count.
pub async fn lacks_name(dir: &NodeDir, address: &str, name: &str) -> Result<bool, Error> {
    use rustls::CertificateError::{NotValidForName, NotValidForNameContext};
    let connector =
        TlsConnector::from(Client::new(&dir.trusted()?, &dir.certificate()?, &dir.key()?)?.0);
    let connected =
        timeout(CONNECT_TIMEOUT, http_client::connect_tls(address, Some(name), &connector)).await;
    let Ok(Err(error)) = connected else { return Ok(false) };
    Ok(matches!(
        error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()),
        Some(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }))
    ))
}

/// Finds the cluster again through the result of [`verify_cluster`], and stores its CAs and masters.
pub async fn reconnect(
    dir: &NodeDir,
    verified: &Verified,
    masters: &[String],
) -> Result<(), ClientError> {
    let client = Client::new(&verified.trusted, &dir.certificate()?, &dir.key()?)?;
    let masters = std::iter::once(&verified.master).chain(masters).cloned().collect();
    let (_, cluster) =
        client.post(masters, api::RENEW, &api::Renew::default(), Duration::ZERO).await?;
    Ok(dir.install(&cluster)?)
}

/// Changes the node in `dir`, and stores its new certificate there.
pub async fn change(dir: &NodeDir, request: &api::Change) -> Result<(), ClientError> {
    Ok(dir.install(&post_as(dir, api::CHANGE, request).await?)?)
}

/// Removes the node in `dir` from the cluster, unless it was removed already.
pub async fn leave(dir: &NodeDir, force: bool) -> Result<(), ClientError> {
    post_as(dir, api::LEAVE, &api::Leave { force }).await.map(drop)
}

async fn post_as(
    dir: &NodeDir,
    path: &'static str,
    request: &impl serde::Serialize,
) -> Result<Cluster, ClientError> {
    let client = Client::new(&dir.trusted()?, &dir.certificate()?, &dir.key()?)?;
    let result = client.post(dir.masters()?, path, request, Duration::ZERO).await;
    if let Err(error) = &result {
        follow_rotations(dir, error).await;
    }
    Ok(result?.1)
}

/// After an error that an unknown CA has caused, trusts the newest CA that descends from a trusted one.
pub(crate) async fn follow_rotations(dir: &NodeDir, error: &ClientError) {
    if !matches!(error, ClientError::Unavailable(outage) if outage.has_untrusted_master) {
        return;
    }
    for master in dir.masters().unwrap_or_default() {
        let (Ok(cluster), Ok(trusted)) = (fetch_authority(&master).await, dir.trusted()) else {
            continue;
        };
        if let Some(Err(error)) = lineage::newest(&trusted, &cluster.chain).map(|it| dir.trust(it))
        {
            tracing::warn!(%error, "cannot store the cluster's new CA");
        }
    }
}

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::Invalid(error.to_string())
}

/// Adds the remedy if a master's certificate is invalid. A running master renews its own, so it has not expired.
fn add_remedy(error: io::Error) -> BoxError {
    use rustls::CertificateError::{ExpiredContext, NotValidYetContext};
    match error.get_ref().and_then(|it| it.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(
            ExpiredContext { .. } | NotValidYetContext { .. },
        )) => format!("{error}; synchronize the clocks of both hosts").into(),
        Some(rustls::Error::InvalidCertificate(_)) => Untrusted(error).into(),
        _ => error.into(),
    }
}

/// A TLS client of the masters.
#[derive(Debug)]
pub(crate) struct Client(Arc<ClientConfig>);

type Call = (Method, &'static str, Bytes);

impl Client {
    /// Takes the trusted CAs, the own certificate and its key, in PEM.
    pub(crate) fn new(trusted: &str, certificate: &str, key: &str) -> Result<Self, Error> {
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(invalid)?;
        let config = Policy::Roots(pem_certificates(trusted)).builder();
        Ok(Self(Arc::new(
            config.with_client_auth_cert(pem_certificates(certificate), key).map_err(invalid)?,
        )))
    }

    /// Sends a request to the leader, which may `hold` it. Returns the leader's address with its response.
    pub(crate) async fn post(
        &self,
        masters: Vec<String>,
        path: &'static str,
        request: &impl serde::Serialize,
        hold: Duration,
    ) -> Result<(String, Cluster), ClientError> {
        let call = (Method::POST, path, serde_json::to_vec(request).map_err(invalid)?.into());
        self.call(masters, &call, hold + RESPONSE_TIMEOUT).await
    }

    async fn call(
        &self,
        mut masters: Vec<String>,
        call: &Call,
        limit: Duration,
    ) -> Result<(String, Cluster), ClientError> {
        masters.reverse();
        let mut has_untrusted_master = false;
        let (mut tried, mut causes) = (Vec::new(), Vec::new());
        while let Some(address) = masters.pop().filter(|_| tried.len() < ATTEMPTS_MAX) {
            if tried.contains(&address) {
                continue;
            }
            tried.push(address.clone());
            let response = match timeout(limit, self.exchange(&address, call)).await {
                Ok(Ok(response)) => response,
                failed => {
                    has_untrusted_master |=
                        matches!(&failed, Ok(Err(error)) if error.is::<Untrusted>());
                    let cause = failed
                        .ok()
                        .and_then(Result::err)
                        .map_or("timed out".into(), |it| it.to_string());
                    causes.push(format!("{address}: {cause}"));
                    continue;
                }
            };
            let text = String::from_utf8_lossy(response.body());
            match response.status() {
                StatusCode::OK => match serde_json::from_slice(response.body()) {
                    Ok(cluster) => return Ok((address, cluster)),
                    Err(error) => causes.push(format!("{address}: invalid response: {error}")),
                },
                StatusCode::TEMPORARY_REDIRECT => {
                    let location = response.headers().get(LOCATION).and_then(|it| it.to_str().ok());
                    masters.extend(location.and_then(|it| it.split('/').nth(2)).map(str::to_owned));
                }
                status if status.is_client_error() => {
                    return Err(ClientError::Rejected(text.trim().to_owned()));
                }
                _ => causes.push(format!("{address}: {}", text.trim())),
            }
        }
        let cause =
            if causes.is_empty() { "no leader is elected".into() } else { causes.join("; ") };
        Err(ClientError::Unavailable(Outage { cause, has_untrusted_master }))
    }

    async fn exchange(
        &self,
        address: &str,
        (method, path, body): &Call,
    ) -> Result<http::Response<Bytes>, BoxError> {
        let connector = TlsConnector::from(self.0.clone());
        let stream = timeout(CONNECT_TIMEOUT, http_client::connect_tls(address, None, &connector));
        let stream = stream.await.map_err(|_| "the connection timed out")?.map_err(add_remedy)?;
        let leaf =
            stream.get_ref().1.peer_certificates().and_then(|chain| Leaf::parse(chain.first()?));
        if !matches!(leaf.and_then(|it| it.peer), Some(Peer::Master(_))) {
            return Err(
                "the server is not a master of a cluster that `mesolith init` has made".into()
            );
        }
        let request = Request::builder().method(method).uri(*path).header(HOST, address);
        let request =
            request.header(CONTENT_TYPE, "application/json").body(Full::new(body.clone()))?;
        let (parts, body) = http_client::send(Box::new(stream), request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        Ok(http::Response::from_parts(parts, body))
    }
}

//! Finds the leading master, and detects that an unresponsive leader has been replaced.
//!
//! The probe is a GET on the scheduler endpoint. It has no side effects, so all masters are probed concurrently: a
//! follower responds with 307, a master without a leader with 503, and the leader with 405.

use std::future::pending;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::header::LOCATION;
use http::{Method, StatusCode};
use tokio::time::{sleep, timeout};
use zookeeper::Detector;

use crate::config::{Config, Masters, redirect_target};
use crate::env::Setting;
use crate::transport::Backoff;
use crate::transport::client::{Client, Endpoint, Rejection};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const REDIRECTS_MAX: usize = 3;

#[derive(Clone)]
enum Source {
    Listed(Vec<String>, Setting),
    Published(Detector),
}

impl Source {
    /// Returns the current addresses. Those of a file that has become invalid stay in use.
    fn addresses(&mut self) -> Vec<String> {
        match self {
            Self::Listed(addresses, setting) => {
                if let Ok(Masters::Addresses(current, _)) = Masters::read(setting.clone()) {
                    *addresses = current;
                }
                addresses.clone()
            }
            Self::Published(detector) => detector.addresses(),
        }
    }

    async fn changed(&mut self, known: &[String]) {
        if let Self::Published(detector) = self {
            return detector.changed().await;
        }
        while self.addresses() == known {
            sleep(PROBE_INTERVAL).await;
        }
    }
}

#[derive(Clone)]
pub struct Locator {
    sources: Vec<Source>,
    /// Everything but the address.
    template: Endpoint,
}

impl Locator {
    pub fn new(config: &Config) -> Self {
        let source = |masters| match masters {
            Masters::Addresses(addresses, setting) => Source::Listed(addresses, setting),
            Masters::ZooKeeper(url) => Source::Published(Detector::spawn(url)),
        };
        let sources = config.masters.iter().cloned().map(source).collect();
        Self { sources, template: config.endpoint.clone() }
    }

    /// Waits until a leader responds.
    pub async fn find(&self) -> Endpoint {
        let searches = self.sources.iter().map(|it| self.search(it.clone())).collect();
        first(searches).await
    }

    async fn search(&self, mut source: Source) -> Endpoint {
        loop {
            let addresses = source.addresses();
            let polls = addresses.iter().map(|it| self.poll(it.clone())).collect();
            tokio::select! {
                leader = first(polls) => return leader,
                () = source.changed(&addresses) => {}
            }
        }
    }

    /// Completes when another master leads. A leader that is merely slow is never abandoned.
    pub(super) async fn replaced(&self, leader: Endpoint) -> anyhow::Error {
        let mut client = Client::new(leader.clone());
        loop {
            sleep(PROBE_INTERVAL).await;
            if matches!(probe(&mut client).await, Ok(Role::Leader)) {
                continue;
            }
            let other = self.find().await.address;
            // The second probe rules out that both addresses belong to one master.
            if other != leader.address && !matches!(probe(&mut client).await, Ok(Role::Leader)) {
                return anyhow!("{other} has replaced {} as the leader", leader.address);
            }
        }
    }

    async fn poll(&self, address: String) -> Endpoint {
        let mut backoff = Backoff::default();
        loop {
            let error = match self.follow_redirects(address.clone()).await {
                Ok(leader) => return leader,
                Err(error) => error.context(format!("cannot find the leader through {address}")),
            };
            sleep(backoff.next(&error)).await;
        }
    }

    async fn follow_redirects(&self, mut address: String) -> Result<Endpoint> {
        for _ in 0..REDIRECTS_MAX {
            let endpoint = Endpoint { address, ..self.template.clone() };
            if endpoint.token.is_some() && endpoint.tls.is_none() {
                // A token is not sent in plaintext to masters that use TLS: its user may have forgotten the CA.
                let health = Endpoint { path: "/health".into(), token: None, ..endpoint.clone() };
                let mut client = Client::new(health);
                let sent = timeout(PROBE_TIMEOUT, client.send(Method::GET, Bytes::new())).await?;
                sent.context("if the masters use TLS, set MESOLITH_CA or run `mesolith login`")?;
            }
            match probe(&mut Client::new(endpoint.clone())).await? {
                Role::Leader => return Ok(endpoint),
                Role::Follower { leader } => address = leader,
            }
        }
        bail!("too many redirects")
    }
}

async fn first<F: Future>(mut futures: FuturesUnordered<F>) -> F::Output {
    match futures.next().await {
        Some(output) => output,
        None => pending().await,
    }
}

enum Role {
    Leader,
    Follower { leader: String },
}

async fn probe(client: &mut Client) -> Result<Role> {
    let response = timeout(PROBE_TIMEOUT, client.send(Method::GET, Bytes::new())).await??;
    let leader = response.headers().get(LOCATION).and_then(|it| redirect_target(it.to_str().ok()?));
    let rejection = Rejection::read(response).await;
    match rejection.status {
        // SUBSCRIBE reports an invalid credential to the framework.
        StatusCode::METHOD_NOT_ALLOWED | StatusCode::UNAUTHORIZED => Ok(Role::Leader),
        StatusCode::TEMPORARY_REDIRECT => {
            Ok(Role::Follower { leader: leader.context("invalid redirect")? })
        }
        _ => Err(rejection.into()),
    }
}

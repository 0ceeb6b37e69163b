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

use super::config::{Config, Masters, redirect_target};
use crate::transport::Backoff;
use crate::transport::client::{Client, Endpoint, Rejection};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const REDIRECTS_MAX: usize = 3;

#[derive(Clone)]
pub(super) struct Locator {
    addresses: Vec<String>,
    detector: Option<Detector>,
    /// Everything but the address.
    template: Endpoint,
}

impl Locator {
    pub(super) fn new(config: &Config) -> Self {
        let (addresses, detector) = match &config.masters {
            Masters::Addresses(addresses) => (addresses.clone(), None),
            Masters::ZooKeeper(url) => (Vec::new(), Some(Detector::spawn(url.clone()))),
        };
        let template = Endpoint {
            address: String::new(),
            socket: None,
            path: "/api/v1/scheduler",
            headers: config.headers.clone(),
            tls: config.tls.clone(),
        };
        Self { addresses, detector, template }
    }

    /// Waits until a leader responds.
    pub(super) async fn find(&self) -> Endpoint {
        let Some(mut detector) = self.detector.clone() else {
            return self.race(self.addresses.clone()).await;
        };
        loop {
            tokio::select! {
                leader = self.race(detector.addresses()) => return leader,
                () = detector.changed() => {}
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

    async fn race(&self, addresses: Vec<String>) -> Endpoint {
        let mut polls: FuturesUnordered<_> =
            addresses.into_iter().map(|it| self.poll(it)).collect();
        match polls.next().await {
            Some(leader) => leader,
            None => pending().await,
        }
    }

    async fn poll(&self, address: String) -> Endpoint {
        let mut backoff = Backoff::new();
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
            match probe(&mut Client::new(endpoint.clone())).await? {
                Role::Leader => return Ok(endpoint),
                Role::Follower { leader } => address = leader,
            }
        }
        bail!("too many redirects")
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

//! Client of `/api/network`.

use anyhow::{Context, bail};
use http::{Method, StatusCode};
use network::explain::{Configuration, Explanation, Overview};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::http as wire;
use super::leader::{IDEMPOTENCY_KEY, Leader, new_key};
use super::operator::OperatorError;

impl Leader {
    /// Returns the network's settings, without hosts and services. A master of an older release has no network.
    pub(crate) async fn network(&self) -> anyhow::Result<Overview> {
        let (address, response) =
            self.get("/api/network?brief").await.map_err(OperatorError::from)?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(Overview::default());
        }
        decode(&read(&address, response).await?)
    }

    /// Returns the network's settings, hosts and services.
    pub(crate) async fn network_overview(&self) -> anyhow::Result<Overview> {
        let (address, response) = self.get("/api/network").await.map_err(OperatorError::from)?;
        decode(&read(&address, response).await?)
    }

    /// Turns the network on, or changes its settings.
    pub(crate) async fn configure_network(&self, settings: &Configuration) -> anyhow::Result<()> {
        let (key, body) = (new_key(), serde_json::to_vec(settings)?);
        let headers = [("content-type", "application/json"), (IDEMPOTENCY_KEY, key.as_str())];
        let sent = self.request((Method::PUT, "/api/network"), &headers, &body).await;
        let (address, response) = sent.map_err(OperatorError::from)?;
        read(&address, response).await.map(drop)
    }

    /// Checks whether a service or job can connect to `NAME[:PORT]`.
    pub(crate) async fn explain_connection(
        &self,
        from: &str,
        to: &str,
    ) -> anyhow::Result<Explanation> {
        let [from, to] = [from, to].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
        let path = format!("/api/network/explain?from={from}&to={to}");
        let (address, response) = self.get(&path).await.map_err(OperatorError::from)?;
        decode(&read(&address, response).await?)
    }
}

async fn read(
    address: &super::address::Address,
    response: wire::HttpResponse,
) -> anyhow::Result<Vec<u8>> {
    let status = response.status();
    let body = wire::body(address, response).await?;
    match String::from_utf8_lossy(&body).trim() {
        _ if status.is_success() => Ok(body.to_vec()),
        "" => bail!("{address} returned {status}"),
        text => bail!("{text}"),
    }
}

fn decode<T: serde::de::DeserializeOwned>(body: &[u8]) -> anyhow::Result<T> {
    serde_json::from_slice(body).context("cannot parse the master's response")
}

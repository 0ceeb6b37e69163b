//! Calls the master's query API.

use anyhow::{Context, bail};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;

use super::http as wire;
use super::leader::Leader;
use super::typed::ServiceError;

impl Leader {
    /// Queries the first reachable master. Empty parameters count as absent.
    pub async fn query<T: DeserializeOwned>(
        &self,
        endpoint: &str,
        parameters: &[(&str, String)],
    ) -> anyhow::Result<T> {
        let pair = |(name, value): &(&str, String)| {
            format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))
        };
        let query: Vec<_> = parameters.iter().map(pair).collect();
        let (address, response) =
            self.get(&format!("/ui/api/{endpoint}?{}", query.join("&"))).await?;
        let status = response.status();
        let body = wire::body(&address, response).await?;
        if !status.is_success() {
            bail!(ServiceError::of_text(status.as_u16(), &body));
        }
        serde_json::from_slice(&body)
            .with_context(|| format!("cannot decode the response from {address}"))
    }
}

//! Client of `/explain`.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::explanation::{EXPLAIN_PATH, Explanation};

use super::http::{self as wire, HttpError};
use super::leader::{Leader, LeaderError};

/// Why an `/explain` request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExplainError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("{0}")]
    Rejected(String),
    #[error("cannot decode the explanation")]
    Malformed(#[from] serde_json::Error),
}

impl Leader {
    /// Requests an explanation with these query parameters.
    pub(crate) async fn explain(
        &self,
        parameters: &[(&str, &str)],
    ) -> Result<Explanation, ExplainError> {
        let pair = |(name, value): &(&str, &str)| {
            format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))
        };
        let query: Vec<_> = parameters.iter().map(pair).collect();
        let path = format!("{EXPLAIN_PATH}?{}", query.join("&"));
        let (address, reply) = self.get(&path).await?;
        let status = reply.status();
        let body = wire::body(&address, reply).await?;
        if !status.is_success() {
            return Err(ExplainError::Rejected(String::from_utf8_lossy(&body).trim().to_owned()));
        }
        Ok(serde_json::from_slice(&body)?)
    }
}

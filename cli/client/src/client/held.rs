//! Lists agents whose removal is deferred by a limit, and marks them unreachable.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::held::{HELD_PATH, HeldAgents};

use super::address::Address;
use super::http::{self as wire, HttpError, HttpResponse};
use super::leader::{Leader, LeaderError, new_key};

/// Why a request about held agents failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HeldError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("{0}")]
    Rejected(String),
    #[error("cannot decode the agent list")]
    Malformed(#[from] serde_json::Error),
}

impl Leader {
    /// Lists the held agents.
    pub(crate) async fn held(&self) -> Result<HeldAgents, HeldError> {
        let (address, reply) = self.get(HELD_PATH).await?;
        read(&address, reply).await
    }

    /// Marks these agents, or all held agents, unreachable. Returns the affected agents.
    pub(crate) async fn mark_unreachable(
        &self,
        agents: Option<&[String]>,
    ) -> Result<HeldAgents, HeldError> {
        let encode = |it: &String| utf8_percent_encode(it, NON_ALPHANUMERIC).to_string();
        let names = |agents: &[String]| agents.iter().map(encode).collect::<Vec<_>>().join(",");
        let form = agents.map_or_default(|agents| format!("agentId={}", names(agents)));
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let (address, reply) =
            self.post_once(HELD_PATH, &headers, (&new_key(), form.as_bytes())).await?;
        read(&address, reply).await
    }
}

async fn read(address: &Address, reply: HttpResponse) -> Result<HeldAgents, HeldError> {
    let status = reply.status();
    let body = wire::body(address, reply).await?;
    if !status.is_success() {
        return Err(HeldError::Rejected(String::from_utf8_lossy(&body).trim().to_owned()));
    }
    Ok(serde_json::from_slice(&body)?)
}

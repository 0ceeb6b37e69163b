//! The client of `/api/auth`: tokens, sessions and single sign-on.

use anyhow::{Context as _, bail};
use http::{Method, StatusCode};
use identity::api::{CreatedToken, NewToken};
use identity::contexts::Context;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::context::{self, Authority, REFRESH_TIMEOUT};
use super::http as wire;
use super::leader::Leader;
use super::trust::OtherCluster;

/// A request that the master rejected.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct AuthError {
    pub(crate) status: StatusCode,
    message: String,
}

/// The response of a master without `/api/auth`.
#[derive(Debug, thiserror::Error)]
#[error("the masters have no tokens or single sign-on; upgrade them")]
pub(crate) struct TooOld;

impl Leader {
    /// Creates a token.
    pub(crate) async fn create_token(&self, request: &NewToken) -> anyhow::Result<CreatedToken> {
        self.auth(Method::POST, "tokens", request).await
    }

    /// Sends a request to a route under `/api/auth`. `()` stands for no body.
    pub(crate) async fn auth<R: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<R> {
        let body = Some(serde_json::to_vec(body)?).filter(|it| it != b"null").unwrap_or_default();
        let (path, headers) = (format!("/api/auth/{path}"), [("content-type", "application/json")]);
        let (address, response) = self.request((method, &path), &headers, &body).await?;
        let status = response.status();
        let bytes = wire::body(&address, response).await?;
        if status.is_success() {
            return serde_json::from_slice(&bytes).context("cannot parse the master's response");
        }
        match String::from_utf8_lossy(&bytes).trim() {
            "" | "404 Not Found." if status == StatusCode::NOT_FOUND => Err(TooOld.into()),
            "" => bail!("{address} returned {status}"),
            message => Err(AuthError { status, message: message.to_owned() }.into()),
        }
    }

    /// Reads the CA and the masters of a cluster that `init` created.
    pub(crate) async fn authority(&self) -> anyhow::Result<Authority> {
        Ok(self.get_json("/enroll/authority").await?.1)
    }
}

/// Adds the cluster's current masters and CA to a context, which thereby outlives a lost master and a rotation.
pub(crate) async fn discover(context: &Context, leader: &Leader) -> anyhow::Result<Context> {
    let anonymous = |it: &Context| OtherCluster::of(&Context { token: None, ..it.clone() }, None);
    let Authority { trusted, mut masters } = anonymous(context)?.scope(leader.authority()).await?;
    masters.sort();
    let rotated = Context { ca: Some(trusted), ..context.clone() };
    // A proxy in front of the masters can have another CA.
    let is_usable =
        rotated == *context || anonymous(&rotated)?.scope(leader.authority()).await.is_ok();
    let mut next = if is_usable { rotated } else { context.clone() };
    // An address that the cluster has reported before, and no longer does, is that of a removed master.
    next.masters.retain(|it| masters.contains(it) || !context.discovered.contains(it));
    Ok(Context { discovered: masters, ..next })
}

/// Refreshes the context of a command that has reached a master. The next command tries again after a failure.
pub(crate) fn refresh_context() {
    let Some((name, context, master)) = context::refreshable() else { return };
    let refresh = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let leader = Leader::among(std::slice::from_ref(master));
        let found = runtime.block_on(async {
            tokio::time::timeout(REFRESH_TIMEOUT, discover(context, &leader)).await
        });
        runtime.shutdown_background();
        Some(found??)
            .filter(|it| it != context)
            .map_or(Ok(()), |it| context::store(name, context, it))
    };
    if let Err(error) = refresh() {
        tracing::debug!(%error, "cannot refresh the context");
    }
}

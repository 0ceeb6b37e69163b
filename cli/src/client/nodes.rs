//! Calls `/nodes`, where administrators manage nodes, join tokens and the CA.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::address::Address;
use super::http::{self as wire, HttpResponse};
use super::leader::{Leader, new_key};

impl Leader {
    /// Reads one of the paths in [`pki::api`].
    pub(crate) async fn read_nodes<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        read(self.get(path).await?).await
    }

    /// Sends a change to one of the paths in [`pki::api`].
    pub(crate) async fn change_nodes<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
    ) -> anyhow::Result<T> {
        let (headers, body) =
            ([("content-type", "application/json")], serde_json::to_vec(request)?);
        read(self.post_once(path, &headers, (&new_key(), &body)).await?).await
    }
}

async fn read<T: DeserializeOwned>((address, reply): (Address, HttpResponse)) -> anyhow::Result<T> {
    let status = reply.status();
    let body = wire::body(&address, reply).await?;
    anyhow::ensure!(status.is_success(), "{}", String::from_utf8_lossy(&body).trim());
    Ok(serde_json::from_slice(&body)?)
}

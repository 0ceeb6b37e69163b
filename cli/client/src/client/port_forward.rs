//! Carries one local TCP connection to a port of a task, as the two bodies of one request.

use std::convert::Infallible;

use anyhow::{Context, bail};
use futures::StreamExt;
use http::Method;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::http as wire;
use super::relay::AgentRoute;

const CHUNK_BYTES: usize = 64 << 10;

impl AgentRoute {
    /// Fails unless a master relays the connections.
    pub(crate) fn check_forwarding(&self) -> anyhow::Result<()> {
        let cause =
            "the masters do not relay connections to this task: their ACLs or the agent's deny it";
        self.relay.as_ref().map(drop).context(cause)
    }

    /// Forwards a connection until the task has closed its side. The other direction can outlast that.
    pub(crate) async fn forward(&self, local: TcpStream, port: u16) -> anyhow::Result<()> {
        let Some(relay) = &self.relay else { return self.check_forwarding() };
        local.set_nodelay(true)?;
        let (received, mut sent) = local.into_split();
        let chunks = FramedRead::with_capacity(received, BytesCodec::new(), CHUNK_BYTES);
        // The stream ends after a read error.
        let frames =
            chunks.map(|it| Ok::<_, Infallible>(Frame::data(it.unwrap_or_default().freeze())));
        let path = format!("{}/port-forward?port={port}", relay.path);
        let response =
            wire::exchange(&relay.master, (Method::POST, &path), &[], StreamBody::new(frames))
                .await?;
        if !response.status().is_success() {
            bail!(
                "{}",
                String::from_utf8_lossy(&wire::body(&relay.master, response).await?).trim()
            );
        }
        let mut body = response.into_body();
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else {
                // A reset shows the local client that the data is incomplete.
                let _ = nix::sys::socket::setsockopt(
                    sent.as_ref(),
                    nix::sys::socket::sockopt::Linger,
                    &libc::linger { l_onoff: 1, l_linger: 0 },
                );
                sent.forget();
                bail!("the task or the master has aborted the connection");
            };
            if sent.write_all(&frame.into_data().unwrap_or_default()).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}

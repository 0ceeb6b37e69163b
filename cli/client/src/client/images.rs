//! Pushes images.

use std::convert::Infallible;
use std::fs::File;
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures::StreamExt;
use http::Method;
use http_body_util::StreamBody;
use hyper::body::Frame;
use images::api::Pushed;
use images::pack::Local;
use platform_state::images::{Reference, namespace_of};
use tokio_util::codec::{BytesCodec, FramedRead};

use super::address::Address;
use super::forwarding;
use super::http as wire;
use super::leader::Leader;
use super::typed::{accepted, parse};

const CHUNK_BYTES: usize = 256 << 10;
/// How often a push continues after the loss of a connection, an agent or the leader.
const ATTEMPTS_MAX: u32 = 5;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// An upload may take this long, and a second for each [`SLOWEST_RATE`] bytes.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
const SLOWEST_RATE: u64 = 32 << 10;

/// What a push has sent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sent {
    pub(crate) layers: usize,
    /// Including the config.
    pub(crate) bytes: u64,
    /// The number of hosts that have the rarest part of the image.
    pub(crate) hosts: usize,
    /// Those of the agents, as far as they are known.
    pub(crate) architectures: Vec<String>,
}

impl Leader {
    /// Uploads what the cluster lacks of an image, and gives it a valid name. `report` receives each layer's digest and
    /// size before its upload.
    pub(crate) async fn push_image(
        &self,
        name: &str,
        image: &Local,
        report: impl Fn(&str, u64),
    ) -> anyhow::Result<Sent> {
        let request = routes::PUSH_IMAGE.at(name).with(&image.push).request;
        let (namespace, mut sent) =
            (namespace_of(Reference::split(name).repository), Sent::default());
        let mut failure = anyhow!("the agents keep losing its layers");
        for round in 0..=ATTEMPTS_MAX {
            let (leader, response) = self.exchange(&request).await?;
            let Pushed { missing, hosts, architectures } = parse(&response)?;
            if missing.is_empty() {
                return Ok(Sent { hosts, architectures, ..sent });
            }
            for digest in missing.iter().filter(|_| round < ATTEMPTS_MAX) {
                let file = image
                    .pack(digest)
                    .with_context(|| format!("cannot compress {digest} in $TMPDIR"))?;
                let (bytes, is_layer) = (file.metadata()?.len(), *digest != image.push.id);
                if is_layer {
                    report(digest, bytes);
                }
                let path =
                    routes::UPLOAD_BLOB.at(&format!("{namespace}/{digest}")).request.target();
                if let Err(error) = upload(&leader, &path, file, bytes).await? {
                    failure = error;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    break;
                }
                (sent.layers, sent.bytes) =
                    (sent.layers + usize::from(is_layer), sent.bytes + bytes);
            }
        }
        Err(failure)
    }
}

/// Sends a blob. The inner error is one that another attempt may not have.
async fn upload(
    leader: &Address,
    path: &str,
    file: File,
    bytes: u64,
) -> anyhow::Result<anyhow::Result<()>> {
    // After a read error the body is too short, which fails the request.
    let chunks =
        FramedRead::with_capacity(tokio::fs::File::from_std(file), BytesCodec::new(), CHUNK_BYTES);
    let frames =
        chunks.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk.unwrap_or_default().freeze())));
    let length = bytes.to_string();
    let (master, forward) = forwarding::route(leader);
    let mut headers =
        vec![("content-type", "application/octet-stream"), ("content-length", length.as_str())];
    if let Some(header) = forward {
        headers.push(header);
    }
    let leader = &master;
    let exchange = wire::exchange(leader, (Method::PUT, path), &headers, StreamBody::new(frames));
    let limit = UPLOAD_TIMEOUT + Duration::from_secs(bytes / SLOWEST_RATE);
    match tokio::time::timeout(limit, Box::pin(exchange)).await {
        Ok(Ok(response)) if response.status().is_client_error() => {
            accepted(leader, response).await.map(|_| Ok(()))
        }
        Ok(Ok(response)) => Ok(accepted(leader, response).await.map(drop)),
        Ok(Err(error)) => Ok(Err(error.into())),
        Err(_) => Ok(Err(anyhow!("the upload to {leader} timed out"))),
    }
}

//! Connects the agent's [`Feed`] to the leader for the duration of one session.

use std::time::Duration;

use http::uri::PathAndQuery;
use network::feed::{Feed, METHOD, Reports, TOKEN_HEADER};
use protocol::rpc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::WatchStream;
use tonic::client::Grpc;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Receives views and sends reports. Never returns. An older master sends no token, and the view stays as it is.
pub(super) async fn follow<T>(feed: &Feed, channel: rpc::Channel, session: MetadataMap) -> T {
    while let Some(token) = session.get(TOKEN_HEADER) {
        if let Err(status) = watch(feed, channel.clone(), token.clone()).await {
            tracing::debug!(%status, "the feed from the leader has ended; opening it again");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    std::future::pending().await
}

async fn watch(
    feed: &Feed,
    channel: rpc::Channel,
    token: AsciiMetadataValue,
) -> Result<(), Status> {
    let mut sent = Reports::new();
    let reports = WatchStream::new(feed.reports()).map(move |all: Reports| {
        let mut changed = all.clone();
        changed.retain(|topic, value| sent.get(topic) != Some(&*value));
        sent = all;
        serde_json::to_vec(&changed).unwrap_or_default()
    });
    let mut request = Request::new(reports);
    request.metadata_mut().insert(TOKEN_HEADER, token);
    let mut client = Grpc::new(channel).max_decoding_message_size(rpc::MAX_AGENT_MESSAGE_BYTES);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = ProstCodec::<Vec<u8>, Vec<u8>>::default();
    let response = client.streaming(request, PathAndQuery::from_static(METHOD), codec).await?;
    let mut messages = response.into_inner();
    while let Some(message) = messages.message().await? {
        feed.receive(&message).map_err(|error| Status::internal(error.to_string()))?;
    }
    Ok(())
}

//! Connects the agent's [`Feed`] to the leader for the duration of one session.

use std::time::Duration;

use agent_channel::rpc::{Encoded, TOKEN_HEADER, open_feed};
use agent_channel::{Clock, Feed, Reports, codec};
use protocol::rpc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::WatchStream;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Status};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Receives views and sends reports. Never returns. Without a token in `session`, the view stays as it is.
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
    let mut sent = Reports::default();
    let reports = WatchStream::new(feed.reports()).map(move |all: Reports| {
        let mut changed = all.changed_since(&sent);
        // The leader takes the time of its arrival for that of the reading.
        changed.clock = changed.clock.map(|_| Clock::read());
        sent = all;
        codec::encode_reports(changed)
    });
    let mut request = Request::<Encoded>::new(Box::pin(reports));
    request.metadata_mut().insert(TOKEN_HEADER, token);
    let mut messages = open_feed(channel, request).await?.into_inner();
    while let Some(message) = messages.message().await? {
        if let Some(update) = message {
            feed.receive(update);
        }
    }
    Ok(())
}

//! Tests the typed channel's session, and the access to its feed.

use agent_channel::rpc::{Encoded, TOKEN_HEADER, open_feed, open_session};
use agent_channel::{Dialect, FromLeader, ToLeader};
use protocol::agents::{Unregister, from_agent, to_agent};
use protocol::rpc;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Streaming};

use crate::world::agent::hello;
use crate::world::{Cluster, DEADLINE};

/// A message that has only the field 15, which no release uses.
const UNKNOWN: [u8; 2] = [15 << 3, 1];

async fn next<T>(stream: &mut Streaming<T>) -> Option<T> {
    timeout(DEADLINE, stream.message()).await.expect("in time").expect("a valid message")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_survives_unknown_messages_and_its_feed_ends_with_it() {
    let cluster = Cluster::start_with(1, &[]).await;
    let channel =
        rpc::channel(&cluster.leader().await, &rpc::ConnectOptions::default()).expect("an address");
    for dialect in [Dialect::Typed, Dialect::Legacy] {
        let (sender, receiver) = mpsc::channel(8);
        let send = |message| {
            sender.try_send(dialect.encode_to_leader(ToLeader::Base(message))).expect("a session");
        };
        send(from_agent::Message::Hello(hello("cpus:4;mem:1024")));
        let request = Request::<Encoded>::new(Box::pin(ReceiverStream::new(receiver)));
        let response = open_session(channel.clone(), dialect, request).await.expect("a session");
        let token = response.metadata().get(TOKEN_HEADER).expect("a token").clone();
        let mut session = response.into_inner();
        assert!(matches!(
            next(&mut session).await,
            Some(FromLeader::Base(to_agent::Message::Welcome(_)))
        ));

        let feed_with = |token| {
            let mut request = Request::<Encoded>::new(Box::pin(tokio_stream::pending()));
            request.metadata_mut().insert(TOKEN_HEADER, token);
            open_feed(channel.clone(), dialect, request)
        };
        assert_eq!(
            feed_with(1.into()).await.expect_err("a wrong token").code(),
            Code::PermissionDenied
        );
        let mut feed = feed_with(token.clone()).await.expect("a feed").into_inner();
        assert!(next(&mut feed).await.flatten().expect("an update").change.snapshot_for.is_some());

        sender.try_send(UNKNOWN.into()).expect("a session");
        send(from_agent::Message::Unregister(Unregister {}));
        let mut last = None;
        while let Some(message) = next(&mut session).await {
            last = Some(message);
        }
        assert!(
            matches!(last, Some(FromLeader::Base(to_agent::Message::Unregistered(_)))),
            "{last:?}"
        );
        while next(&mut feed).await.is_some() {}
        assert_eq!(
            feed_with(token).await.expect_err("the session has ended").code(),
            Code::Unavailable
        );
    }
}

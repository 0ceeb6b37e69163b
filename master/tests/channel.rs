//! Tests the channel's session, the access to its feed, and the rejection of agents that lack the channel.

use agent_channel::rpc::{Encoded, TOKEN_HEADER, open_feed, open_session};
use agent_channel::{FromLeader, ToLeader, codec};
use protocol::agents::{FromAgent, Unregister, from_agent, to_agent};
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
    let (sender, receiver) = mpsc::channel(8);
    let send = |message| {
        sender.try_send(codec::encode_to_leader(ToLeader::Base(message))).expect("a session");
    };
    send(from_agent::Message::Hello(hello("cpus:4;mem:1024")));
    let request = Request::<Encoded>::new(Box::pin(ReceiverStream::new(receiver)));
    let response = open_session(channel.clone(), request).await.expect("a session");
    let token = response.metadata().get(TOKEN_HEADER).expect("a token").clone();
    let mut session = response.into_inner();
    assert!(matches!(
        next(&mut session).await,
        Some(FromLeader::Base(to_agent::Message::Welcome(_)))
    ));

    let feed_with = |token| {
        let mut request = Request::<Encoded>::new(Box::pin(tokio_stream::pending()));
        request.metadata_mut().insert(TOKEN_HEADER, token);
        open_feed(channel.clone(), request)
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
    assert!(matches!(last, Some(FromLeader::Base(to_agent::Message::Unregistered(_)))), "{last:?}");
    while next(&mut feed).await.is_some() {}
    assert_eq!(
        feed_with(token).await.expect_err("the session has ended").code(),
        Code::Unavailable
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outdated_agent_is_rejected_but_not_shut_down() {
    let cluster = Cluster::start_with(1, &[]).await;
    let channel =
        rpc::channel(&cluster.leader().await, &rpc::ConnectOptions::default()).expect("an address");
    let hello = FromAgent { message: Some(from_agent::Message::Hello(hello("cpus:4"))) };
    let response = rpc::agents_client(channel).session(tokio_stream::iter([hello])).await;
    let mut session = response.expect("a response").into_inner();
    let first = next(&mut session).await.and_then(|first| first.message);
    let Some(to_agent::Message::Refused(refused)) = first else { panic!("{first:?}") };
    assert!(refused.reason.contains("older than release 0.5.0"), "{refused:?}");
    assert!(!refused.shutdown && !refused.gone, "{refused:?}");
    assert_eq!(next(&mut session).await, None);
}

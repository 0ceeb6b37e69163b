//! Malformed peer messages are rejected without side effects.

use bytes::Bytes;
use futures::StreamExt;
use proptest::prelude::*;
use proptest::strategy::ValueTree;

use crate::raft::network::{PeerResponse, decode, encode, seal};
use crate::testing::Quorum;
use crate::{Frames, Journal, TransportError};

fn frames(frames: Vec<Bytes>) -> Frames {
    Box::pin(futures::stream::iter(frames.into_iter().map(Ok)))
}

/// Sends `body` to every handler, with and without an envelope.
async fn send(journal: &Journal, body: &[u8]) {
    let sealed = seal(&journal.identity(), body.to_vec()).expect("sealed");
    for request in [Bytes::copy_from_slice(body), sealed] {
        let response = decode::<PeerResponse>(&journal.handle_ask(request.clone()).await);
        assert!(matches!(response, Ok(PeerResponse::Refused(_))), "{body:?} was taken");
        let responses = journal.handle_append(frames(vec![request.clone(), request.clone()]));
        let responses: Vec<_> = responses.collect().await;
        assert_eq!(responses.len(), 1, "one refusal of {body:?}, then the end");
        let response = journal.handle_snapshot(frames(vec![request.clone(), request])).await;
        let result: Result<Result<(), String>, TransportError> = decode(&response);
        assert!(matches!(result, Ok(Err(_))), "{body:?} was installed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_messages_are_rejected_and_the_journal_continues() {
    let quorum = Quorum::form(1, |_| {}).await;
    let journal = &quorum.nodes[&1].journal;
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let strategy = prop::collection::vec(any::<u8>(), 0..200);
    for _ in 0..100 {
        let body = strategy.new_tree(&mut runner).expect("generated").current();
        send(journal, &body).await;
    }
    for variant in 0..16 {
        send(journal, &[variant, 0x54]).await;
    }
    // Headers that announce gigabytes.
    send(journal, &[0xc6, 0xff, 0xff, 0xff, 0xff]).await;
    send(journal, &[0xdd, 0xff, 0xff, 0xff, 0xff]).await;
    quorum.commit(0..10).await;
    assert_eq!(quorum.nodes[&1].counts.numbers().len(), 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_snapshot_transfer_leaves_no_files() {
    let quorum = Quorum::form(1, |_| {}).await;
    let journal = &quorum.nodes[&1].journal;
    // Otherwise background maintenance takes the first snapshot, which also has a temporary file.
    journal.take_snapshot().await.expect("a snapshot");
    let start = crate::raft::network::SnapshotStart { vote: openraft::Vote::new(9, 9) };
    let start = encode(&start).expect("encoded");
    let start = seal(&journal.identity(), start.to_vec()).expect("sealed");
    let broken: Frames = Box::pin(futures::stream::iter([
        Ok(start),
        Ok(Bytes::from(vec![0; 1000])),
        Err(TransportError("the sender died".into())),
    ]));
    let response = journal.handle_snapshot(broken).await;
    let result: Result<(), String> = decode(&response).expect("a response");
    assert!(result.expect_err("rejected").contains("the sender died"));
    let left = std::fs::read_dir(quorum.dir(1)).expect("readable");
    let left = left.filter(|file| {
        let path = file.as_ref().map_or_default(std::fs::DirEntry::path);
        path.extension().is_some_and(|it| it == "tmp")
    });
    assert_eq!(left.count(), 0);
}

//! Tests of fetcher redirects and stalled downloads.

use std::convert::Infallible;
use std::net::TcpListener;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use http::StatusCode;

use crate::support::containers::sandbox;
use crate::support::outcome::{launch_error, output_of, with_uri};
use crate::support::server::{RecordedRequest, Server, redirect};
use crate::support::{connected, task};

/// Serves `/<n>/file` after `n` redirects.
fn count_down(request: &RecordedRequest) -> Response {
    match request.path.split('/').nth(1).and_then(|left| left.parse::<u32>().ok()) {
        Some(0) => "content".into_response(),
        Some(left) => redirect(StatusCode::FOUND, &format!("/{}/file", left - 1)),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redirects_are_followed_without_leaking_credentials() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let other = Server::start("127.0.0.2", count_down).await;
    let elsewhere = format!("http://{}/1/file", other.address);
    let first = Server::start("127.0.0.1", move |request| match &*request.path {
        "/named" => redirect(StatusCode::MOVED_PERMANENTLY, "/a/b"),
        "/a/b" => redirect(StatusCode::SEE_OTHER, "c?d=e"),
        "/a/c?d=e" => redirect(StatusCode::PERMANENT_REDIRECT, &elsewhere),
        _ => StatusCode::NOT_FOUND.into_response(),
    })
    .await;
    let (master, _agent) = connected(work.path(), &[]).await;
    // The file is named after the original URI.
    let fetches = with_uri("t", "cat named", &format!("http://me:secret@{}/named", first.address));
    assert_eq!(output_of(&master, work.path(), fetches).await, "content");
    let logins = |server: &Server| -> Vec<bool> {
        server.take_requests().iter().map(|request| request.authorization.is_some()).collect()
    };
    assert_eq!((logins(&first), logins(&other)), (vec![true; 3], vec![false; 2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn redirect_loops_fail_the_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let server = Server::start("127.0.0.1", |request| match &*request.path {
        "/here" => redirect(StatusCode::FOUND, "/there"),
        "/there" => redirect(StatusCode::FOUND, "/here"),
        "/nowhere" => StatusCode::FOUND.into_response(),
        _ => count_down(request),
    })
    .await;
    let (master, _agent) = connected(work.path(), &[]).await;
    for (id, path, expected, requests) in [
        ("circle", "here", "more than 10 redirects", 11),
        ("far", "11/file", "more than 10 redirects", 11),
        ("nowhere", "nowhere", "the redirect has no valid Location header", 1),
    ] {
        let uri = format!("http://{}/{path}", server.address);
        let cause = launch_error(&master, with_uri(id, "true", &uri)).await;
        assert!(cause.contains(&format!("cannot fetch '{uri}': {expected}")), "{cause}");
        assert_eq!(server.take_requests().len(), requests, "{id}");
    }
    let near = with_uri("near", "cat file", &format!("http://{}/10/file", server.address));
    assert_eq!(output_of(&master, work.path(), near).await, "content");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_download_fails_the_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    // The kernel accepts the connection, but no response follows.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent_address = silent.local_addr().expect("an address").to_string();
    let halting = Server::start("127.0.0.1", |_| {
        let beginning = stream::iter([Ok::<_, Infallible>(vec![b'x'; 4096])]);
        Body::from_stream(beginning.chain(stream::pending())).into_response()
    })
    .await;
    let (master, _agent) = connected(work.path(), &["--fetcher_stall_timeout=1secs"]).await;
    for (id, address) in [("silent", &silent_address), ("halting", &halting.address)] {
        let uri = format!("http://{address}/file");
        let cause = launch_error(&master, with_uri(id, "true", &uri)).await;
        assert!(
            cause.contains(&format!("cannot fetch '{uri}': timed out: no data received for 1 s")),
            "{cause}"
        );
        assert!(!sandbox(work.path(), id).join("file").exists(), "the partial file is removed");
    }
    assert_eq!(output_of(&master, work.path(), task("next", "echo on")).await, "on\n");
}

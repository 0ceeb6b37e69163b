//! Probes emulated servers on the loopback interface.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use backup::restic::{Repository, Secrets};

use super::{Finding, check};

const DENIED: &str = "403 Forbidden\r\n\r\n<Error><Code>AccessDenied</Code></Error>";
const OK: &str = "200 OK\r\n\r\n";

/// Probes a server that responds as `usual` does, except to the requests whose first line has a text.
async fn probe(
    scheme: &str,
    usual: fn(&str) -> &'static str,
    (text, unusual): (&'static str, &'static str),
) -> Result<(), Finding> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let location = format!("{scheme}:http://{}/b", listener.local_addr().expect("bound"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(stream);
            let head: Vec<_> = reader
                .by_ref()
                .lines()
                .map_while(Result::ok)
                .take_while(|it| !it.is_empty())
                .collect();
            let length =
                head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            reader.read_exact(&mut vec![0; length.unwrap_or(0)]).expect("a body");
            let response = if head[0].contains(text) { unusual } else { usual(&head[0]) };
            let response = response.replacen("\r\n", "\r\nconnection: close\r\n", 1);
            write!(reader.get_mut(), "HTTP/1.1 {response}").expect("sent");
        }
    });
    let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    let environment = names.map(|name| (name.to_owned(), "x".to_owned())).into();
    check(&[&Repository::of_volumes(&location, &Secrets { environment, ..Secrets::default() })])
        .await
}

fn outcome(result: &Result<(), Finding>) -> &'static str {
    match result {
        Ok(()) => "append-only",
        Err(Finding::Allowed(_)) => "allowed",
        Err(Finding::Unknown(_)) => "unknown",
    }
}

#[tokio::test]
async fn a_rest_server_must_refuse_every_deletion_and_overwrite() {
    let usual: fn(&str) -> &'static str = |line| match line.split(' ').collect::<Vec<_>>()[..] {
        ["GET", path, _] if path.ends_with('/') => "200 OK\r\n\r\n[{\"name\":\"ab\",\"size\":1}]",
        ["GET", ..] => OK,
        _ => DENIED,
    };
    for (exception, expected) in [
        (("none", OK), "append-only"),
        (("DELETE /b/volumes/data/", OK), "allowed"),
        (("DELETE /b/volumes/keys/", OK), "allowed"),
        (("POST /b/volumes/config", OK), "allowed"),
        (("POST /b/volumes/index/ab", OK), "allowed"),
        (("DELETE /b/volumes/snapshots/", "504 Gateway Timeout\r\n\r\n"), "unknown"),
        (("DELETE /b/volumes/snapshots/", "no response"), "unknown"),
        (("GET", DENIED), "unknown"),
    ] {
        let result = probe("rest", usual, exception).await;
        assert_eq!(outcome(&result), expected, "{exception:?}: {result:?}");
    }
}

#[tokio::test]
async fn a_bucket_must_keep_versions_that_the_key_cannot_delete() {
    let usual: fn(&str) -> &'static str = |line| match line.split(' ').collect::<Vec<_>>()[..] {
        ["GET", ..] => OK,
        ["PUT", "/b/volumes/append-only-probe", _] => "200 OK\r\nx-amz-version-id: v1\r\n\r\n",
        _ => DENIED,
    };
    let unsigned = "403 Forbidden\r\n\r\n<Error><Code>SignatureDoesNotMatch</Code></Error>";
    for (exception, expected) in [
        (("none", OK), "append-only"),
        (("PUT /b/volumes/", OK), "allowed"),
        (("PUT /b/volumes/", "200 OK\r\nx-amz-version-id: null\r\n\r\n"), "allowed"),
        (("?versionId=v1", OK), "allowed"),
        (("DELETE /b/volumes/data/00/", OK), "allowed"),
        (("PUT /b?lifecycle", "400 Bad Request\r\n\r\n"), "unknown"),
        (("DELETE", unsigned), "unknown"),
    ] {
        let result = probe("s3", usual, exception).await;
        assert_eq!(outcome(&result), expected, "{exception:?}: {result:?}");
    }
}

#[tokio::test]
async fn other_storage_is_unknown() {
    let repository = Repository::of_volumes("/backups", &Secrets::default());
    assert_eq!(outcome(&check(&[&repository]).await), "unknown");
}

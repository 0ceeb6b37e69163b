//! Deliveries to receivers that the test runs on the loopback interface.

use std::sync::{Arc, Mutex};

use platform_state::webhooks::{Hosts, Undelivered};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use webhook::{Request, Sender};

const BODY: &str = r#"{"kind":"test"}"#;

/// A server that returns the same head to every request.
struct Receiver {
    port: u16,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Receiver {
    async fn start(head: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let received = requests.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !request.ends_with(BODY.as_bytes())
                    && stream.read_buf(&mut request).await.is_ok_and(|it| it > 0)
                {}
                received.lock().expect("no panic").push(String::from_utf8_lossy(&request).into());
                let response = format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n");
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        Self { port, requests }
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no panic").clone()
    }
}

async fn send(allowed: &[String], url: String) -> Result<(), String> {
    let hosts = Hosts::default().changed(allowed, &[]).expect("valid hosts");
    Sender::load().send(&hosts, &Request::json(url, BODY.into())).await.map_err(|it| match it {
        Undelivered::Rejected(cause) => format!("rejected: {cause}"),
        Undelivered::Unavailable { cause, retry_after_ms: 0 } => cause,
        Undelivered::Unavailable { retry_after_ms, .. } => format!("wait {retry_after_ms}"),
    })
}

#[tokio::test]
async fn a_redirect_is_followed_only_to_an_allowed_host() {
    let last = Receiver::start("204 No Content".into()).await;
    let first =
        Receiver::start(format!("302 Found\r\nlocation: http://{}/b", last.address())).await;
    let url = || format!("http://user:password@{}/a", first.address());
    let error = send(&[first.address()], url()).await.expect_err("it is not allowed");
    assert!(error.starts_with("cannot follow a redirect"), "{error}");
    assert_eq!(last.requests(), [""; 0]);

    assert_eq!(send(&[first.address(), last.address()], url()).await, Ok(()));
    let redirected = last.requests().concat();
    assert!(redirected.starts_with("POST /b ") && redirected.ends_with(BODY), "{redirected}");
    assert!(first.requests()[0].contains("authorization") && !redirected.contains("authorization"));
}

#[tokio::test]
async fn an_allowed_name_does_not_reach_a_private_address() {
    let receiver = Receiver::start("200 OK".into()).await;
    let url = || format!("http://localhost:{}/", receiver.port);
    let error = send(&["localhost".into()], url()).await.expect_err("it is private");
    assert!(error.contains("resolves to the private address"), "{error}");
    assert_eq!(receiver.requests(), [""; 0]);
    assert_eq!(send(&["localhost".into(), receiver.address()], url()).await, Ok(()));
}

#[tokio::test]
async fn errors_and_loops_fail_without_naming_the_path() {
    for (head, expected) in [
        ("503 Service Unavailable", "the receiver returned 503 Service Unavailable"),
        ("400 Bad Request", "rejected: the receiver returned 400 Bad Request"),
        ("429 Too Many Requests\r\nretry-after: 7", "wait 7000"),
        ("307 Temporary Redirect\r\nlocation: /secret", "the receiver redirects more than 3 times"),
    ] {
        let receiver = Receiver::start(head.into()).await;
        let allowed = [receiver.address()];
        let sent = send(&allowed, format!("http://{}/secret", receiver.address()));
        assert_eq!(sent.await, Err(expected.into()));
    }
}

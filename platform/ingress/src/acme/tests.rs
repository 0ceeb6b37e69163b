//! Runs the client against an emulated ACME server whose responses a test can replace.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient};
use serde_json::{Value, json};

use super::*;
use crate::certificates;

const BASE: &str = "https://ca.invalid";
const HOST: &str = "a.example.org";
/// 2027-01-15T08:00:00Z.
const NOW: u64 = 1_800_000_000;
const DAY: u64 = 86_400;

/// A status, a `Retry-After` and a body, which is HTML if it is a string.
type Reply = (u16, Option<u64>, Value);

#[derive(Default)]
struct State {
    /// Each replaces one response to a path with this prefix.
    faults: Vec<(&'static str, Reply)>,
    paths: Vec<String>,
    /// The sizes of the requests for new orders.
    orders: Vec<usize>,
    /// How far the order is.
    step: usize,
}

#[derive(Clone, Default)]
struct Server(Arc<Mutex<State>>);

impl State {
    fn respond(&mut self, path: &str) -> Reply {
        self.paths.push(path.into());
        if let Some(index) = self.faults.iter().position(|it| path.starts_with(it.0)) {
            return self.faults.remove(index).1;
        }
        self.step += usize::from(matches!(path, "/challenge" | "/finalize"));
        let url = |path| format!("{BASE}/{path}");
        let challenge =
            json!({"type": "http-01", "url": url("challenge"), "token": "t", "status": "pending"});
        let body = match path {
            "/directory" => json!({
                "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("new"), "renewalInfo": url("ari"),
            }),
            "/authorization" => {
                json!({"identifier": {"type": "dns", "value": HOST}, "status": "pending", "challenges": [challenge]})
            }
            "/challenge" => challenge,
            "/certificate" => json!("chain"),
            _ => order(["pending", "ready", "valid"][self.step]),
        };
        (200, None, body)
    }
}

impl HttpClient for Server {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            let size = request.into_body().collect().await.expect("a body").to_bytes().len();
            let mut state = this.0.lock().expect("a lock");
            state.orders.extend((path == "/new").then_some(size));
            let (status, retry_after, body) = state.respond(&path);
            let mut response = Response::builder()
                .status(status)
                .header("replay-nonce", "n")
                .header("location", format!("{BASE}/order"))
                .header(
                    "content-type",
                    if body.is_string() { "text/html" } else { "application/json" },
                );
            if let Some(seconds) = retry_after {
                response = response.header("retry-after", seconds);
            }
            let text = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
            Ok(response.body(Full::new(Bytes::from(text)))?.into())
        })
    }
}

impl Server {
    async fn with(faults: Vec<(&'static str, Reply)>) -> (Self, Client) {
        let server = Self::default();
        let transport = Transport::over(server.clone());
        let new =
            NewAccount { contact: &[], terms_of_service_agreed: true, only_return_existing: false };
        let builder = Account::builder_with_http(Box::new(transport.clone()));
        let (account, _) =
            builder.create(&new, format!("{BASE}/directory"), None).await.expect("an account");
        server.0.lock().expect("a lock").faults = faults;
        (server, Client { account, transport })
    }

    fn count(&self, path: &str) -> usize {
        self.0.lock().expect("a lock").paths.iter().filter(|it| *it == path).count()
    }
}

fn order(status: &str) -> Value {
    json!({
        "status": status, "authorizations": [format!("{BASE}/authorization")], "finalize": format!("{BASE}/finalize"),
        "certificate": format!("{BASE}/certificate"),
    })
}

fn problem(kind: &str) -> Value {
    json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": "explained"})
}

fn chain() -> String {
    let authority = certificates::create_authority("test", NOW).expect("a CA");
    certificates::sign(&authority, HOST, NOW).expect("a certificate").chain
}

#[tokio::test]
async fn an_order_continues_after_a_temporary_error() {
    for (path, reply, cause) in [
        ("/certificate", (503, Some(2), problem("serverInternal")), "explained"),
        ("/challenge", (429, Some(DAY), problem("rateLimited")), "explained"),
        ("/finalize", (504, None, json!("<html>")), "the server returned 504 Gateway Timeout"),
        ("/finalize", (403, None, problem("orderNotReady")), "explained"),
        ("/order", (403, None, json!("<html>")), "403 Forbidden"),
        ("/order", (200, Some(200), order("processing")), "still processing"),
    ] {
        let requested = Duration::from_secs(reply.1.unwrap_or(0));
        let (server, client) = Server::with(vec![(path, reply)]).await;
        let Placed { url, key, .. } = client.place(HOST, None, None).await.expect("an order");
        let error = client.complete(&url, HOST, &key).await.expect_err(path);
        assert!(error.cause.contains(cause) && !error.is_final, "{error:?}");
        assert_eq!((error.retry_after, server.count(path)), (requested, 1), "{path}");
        assert_eq!(client.complete(&url, HOST, &key).await.expect(path), "chain");
    }
}

#[tokio::test]
async fn only_the_type_of_a_problem_shows_a_missing_account() {
    let (missing, mut quoting) = (problem("accountDoesNotExist"), problem("malformed"));
    quoting["detail"] = missing["type"].clone();
    for (body, expected) in [(missing, true), (quoting, false)] {
        let (_, client) = Server::with(vec![("/new", (400, None, body))]).await;
        let error = client.place(HOST, None, None).await.expect_err("a rejection");
        assert_eq!(error.is_account_missing, expected, "{error}");
    }
}

#[tokio::test]
async fn a_rejection_ends_the_order() {
    for (path, reply) in [
        ("/order", (404, None, problem("malformed"))),
        ("/order", (200, None, order("invalid"))),
        ("/challenge", (403, None, problem("unauthorized"))),
        ("/finalize", (400, None, problem("badCSR"))),
    ] {
        let (server, client) = Server::with(vec![(path, reply)]).await;
        let Placed { url, key, .. } = client.place(HOST, None, None).await.expect("an order");
        assert!(client.complete(&url, HOST, &key).await.expect_err(path).is_final, "{path}");
        assert_eq!(server.count(path), 1, "{path}");
    }
}

#[tokio::test]
async fn a_renewal_names_its_predecessor_unless_the_server_rejects_that() {
    let (server, client) =
        Server::with(vec![("/new", (409, None, problem("alreadyReplaced")))]).await;
    client.place(HOST, None, Some(&chain())).await.expect("an order");
    let sizes = server.0.lock().expect("a lock").orders.clone();
    assert!(matches!(sizes[..], [first, second] if first > second), "{sizes:?}");

    let (server, client) =
        Server::with(vec![("/new", (429, Some(DAY), problem("rateLimited")))]).await;
    let error = client.place(HOST, None, Some(&chain())).await.expect_err("a limit");
    assert_eq!((error.retry_after.as_secs(), server.count("/new")), (DAY, 1));
}

#[tokio::test]
async fn the_renewal_follows_the_suggested_window_within_the_lifetime() {
    let chain = chain();
    let ask = async |retry_after, start: &str, end: &str| {
        let [start, end] = [start, end].map(|it| format!("{it}T08:00:00Z"));
        let reply = (200, retry_after, json!({"suggestedWindow": {"start": start, "end": end}}));
        Server::with(vec![("/ari/", reply)]).await.1.advice(&chain).await
    };
    let time = |advice: Result<Advice, Error>| advice.expect("advice").renew_at.expect("a time");
    let chosen = time(ask(None, "2027-01-25", "2027-01-27").await);
    assert!((NOW + 10 * DAY..NOW + 12 * DAY).contains(&chosen));
    assert_eq!(time(ask(None, "2027-01-25", "2027-01-27").await), chosen);
    assert_eq!(time(ask(None, "2020-01-01", "2020-01-02").await), NOW + 3600);
    assert!(time(ask(None, "2030-01-01", "2030-01-02").await) < NOW + 82 * DAY);
    ask(None, "2027-01-27", "2027-01-25").await.expect_err("an empty window");
    for (requested, expected) in [(0, 60), (u64::MAX, DAY)] {
        let advice = ask(Some(requested), "2027-01-25", "2027-01-27").await.expect("advice");
        assert_eq!(advice.check_after.as_secs(), expected);
    }
}

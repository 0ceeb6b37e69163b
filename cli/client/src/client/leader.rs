//! Finds the leading master by trying each master and following redirects, with retries.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{Method, StatusCode};
use tokio::time::{Instant, sleep};

use super::address::Address;
use super::cache::Cache;
use super::http::{self as wire, HttpError, HttpResponse};
use super::source::MasterSource;
use super::{forwarding, trust};
use crate::say::say;

/// Maximum number of redirects followed before the next master is tried.
const REDIRECTS_MAX: usize = 5;
/// Pause between two rounds over the masters.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long reachable masters may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// The remedy if a master closes a connection that has no TLS.
pub(crate) const LOGIN_HINT: &str = "if the masters use TLS, run `mesolith login`, or `sudo mesolith node login` on a master's \
     host, or set MESOLITH_CA or --ssl-ca-file";

/// A request header that lets any master respond, however far behind it is.
const ANYWHERE: (&str, &str) = ("mesolith-min-index", "0");

/// The response header with a change's outcome. On an error it means that the outcome is unknown.
pub(super) const OUTCOME: &str = "mesolith-outcome";
/// The request header that makes masters apply a retried change only once.
pub(super) const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// A client that sends each request to the leading master.
#[derive(Clone, Debug)]
pub struct Leader {
    pub(super) sources: Vec<MasterSource>,
    retry_timeout: Option<Duration>,
    election_timeout: Duration,
    /// Whether any master may serve reads.
    anywhere: bool,
    pub(super) cache: Cache,
}

/// Why no leader was found.
#[derive(Debug, thiserror::Error)]
pub enum LeaderError {
    #[error("no master is reachable (check --master or MESOLITH_MASTER{})", hint(.0))]
    Unreachable(#[source] HttpError),
    /// A master received a change, but no response confirmed or rejected it.
    #[error(
        "no confirmation within {0:?}: the change may or may not have been applied (check \
         `mesolith events` once a leader is elected)"
    )]
    Undecided(Duration),
    /// Masters respond, but none is the leader.
    #[error("no leading master within {0:?}; last error: {1}")]
    NoLeader(Duration, String),
    /// The leader cannot be read from ZooKeeper.
    #[error("cannot find the leader at {0}")]
    ZooKeeper(String, #[source] zookeeper::LookupError),
}

/// The result of sending a request to one master.
enum Attempt {
    Responded(Address, HttpResponse),
    Elsewhere(String),
    /// The master may have executed the request.
    Undecided(String),
    Unreachable(HttpError),
}

impl Leader {
    /// Creates a client of these masters, which fails at once if none is reachable.
    pub fn among(masters: &[Address]) -> Self {
        Self::new(vec![MasterSource::Addresses(masters.to_vec())])
    }

    /// Finds the leader through the values of `--master`.
    pub fn new(sources: Vec<MasterSource>) -> Self {
        Self {
            sources,
            retry_timeout: None,
            election_timeout: ELECTION_TIMEOUT,
            anywhere: false,
            cache: Cache::default(),
        }
    }

    /// Returns the masters to contact, reading ZooKeeper if necessary.
    pub async fn addresses(&self) -> Result<Vec<Address>, LeaderError> {
        Ok(futures::future::try_join_all(self.sources.iter().map(MasterSource::resolve))
            .await?
            .concat())
    }

    /// Also tries these masters, after the configured ones.
    pub(crate) fn with_masters(mut self, masters: Vec<Address>) -> Self {
        self.sources.push(MasterSource::Addresses(masters));
        self
    }

    /// Retries for this long even while no master is reachable.
    pub(crate) fn with_retry_timeout(self, retry_timeout: Duration) -> Self {
        Self { retry_timeout: Some(retry_timeout), ..self }
    }

    /// Waits this long for reachable masters to elect a leader, and says so after the usual time.
    pub(crate) fn with_election_timeout(self, election_timeout: Duration) -> Self {
        Self { election_timeout, ..self }
    }

    /// Reads from the first reachable master, whose state may lag behind the leader's.
    pub(crate) fn any_master(self) -> Self {
        Self { anywhere: true, ..self }
    }

    /// Sends a POST request to the leader, or to the master that serves it. Returns that master's address and its
    /// response, whatever the status.
    pub(crate) async fn post(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<(Address, HttpResponse), LeaderError> {
        self.request((Method::POST, path), headers, body).await
    }

    /// Sends a change to the leader. Retries carry the same idempotency `key`, so it is applied only once.
    pub(crate) async fn post_once(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        (key, body): (&str, &[u8]),
    ) -> Result<(Address, HttpResponse), LeaderError> {
        let headers = &[headers, &[(IDEMPOTENCY_KEY, key)]].concat();
        self.request((Method::POST, path), headers, body).await
    }

    /// Sends a GET request to the leader, or to the master that serves it.
    pub async fn get(&self, path: &str) -> Result<(Address, HttpResponse), LeaderError> {
        self.request((Method::GET, path), &[], &[]).await
    }

    pub(super) async fn request(
        &self,
        (method, path): (Method, &str),
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<(Address, HttpResponse), LeaderError> {
        // Concurrent requests print one notice.
        static HAS_NOTICED: AtomicBool = AtomicBool::new(false);
        if is_change(headers) {
            self.stop_caching();
            super::login::note_change(path);
        }
        let headers = &[headers, if self.anywhere { &[ANYWHERE] } else { &[] }].concat();
        let retry_timeout = self.retry_timeout.unwrap_or(self.election_timeout);
        let mut notice_at =
            (self.election_timeout > ELECTION_TIMEOUT).then(|| Instant::now() + ELECTION_TIMEOUT);
        let mut deadline = None;
        // Set once a master may have executed the request without responding.
        let mut undecided = false;
        loop {
            let mut last = String::from("no master is configured");
            let mut unreachable = None;
            let mut elsewhere = false;
            // A published leader that is unreachable is about to be replaced.
            let is_published =
                self.sources.iter().any(|it| matches!(it, MasterSource::ZooKeeper(_)));
            let mut masters = match self.addresses().await {
                Ok(masters) => masters,
                Err(error) if self.retry_timeout.is_none() && deadline.is_none() => {
                    return Err(error);
                }
                Err(error) => {
                    last = error.to_string();
                    Vec::new()
                }
            };
            super::context::prefer_responsive(&mut masters);
            for master in &masters {
                super::login::start_refresh(master);
                match send(master, (&method, path), headers, body).await {
                    Attempt::Responded(address, reply) => {
                        super::context::note_response(&address);
                        HAS_NOTICED.store(false, Ordering::Relaxed);
                        return Ok((address, reply));
                    }
                    Attempt::Elsewhere(text) => (last, elsewhere) = (text, true),
                    Attempt::Undecided(text) => (last, elsewhere, undecided) = (text, true, true),
                    Attempt::Unreachable(error) => unreachable = Some(error),
                }
            }
            let fails_fast =
                self.retry_timeout.is_none() && !elsewhere && !undecided && !is_published;
            // The deadline starts after the first round, which may have waited for a response.
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + retry_timeout);
            if fails_fast || Instant::now() >= deadline {
                return Err(match unreachable {
                    _ if undecided => LeaderError::Undecided(retry_timeout),
                    Some(error) if !elsewhere => LeaderError::Unreachable(error),
                    _ => LeaderError::NoLeader(retry_timeout, last),
                });
            }
            if notice_at.take_if(|at| *at <= Instant::now()).is_some()
                && !HAS_NOTICED.swap(true, Ordering::Relaxed)
            {
                say(&format!("no leading master responds; retrying for up to {retry_timeout:?}"));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns a further remedy for an unreachable master.
fn hint(error: &HttpError) -> String {
    if matches!(error, HttpError::Exchange(..)) && trust::trust().is_none() {
        return format!("; {LOGIN_HINT}");
    }
    super::context::selected().map_or_default(|(name, _)| format!(", or the context {name}"))
}

/// Returns a new idempotency key.
pub(super) fn new_key() -> String {
    uuid::Uuid::new_v4().to_string()
}

fn is_change(headers: &[(&str, &str)]) -> bool {
    headers.iter().any(|(name, _)| *name == IDEMPOTENCY_KEY)
}

async fn send(
    master: &Address,
    (method, path): (&Method, &str),
    headers: &[(&str, &str)],
    body: &[u8],
) -> Attempt {
    if let Err(error) = confirm_plaintext(master).await {
        return Attempt::Unreachable(error);
    }
    let mut address = master.clone();
    let mut path = path.to_owned();
    for _ in 0..REDIRECTS_MAX {
        let reply =
            match forwarding::request((&address, master), (method, &path), headers, body).await {
                Ok(reply) => reply,
                Err(error) if is_change(headers) && error.is_undecided() => {
                    return Attempt::Undecided(chain(&error));
                }
                // A redirect to a leader that has just died does not make this master unreachable.
                Err(error) if address != *master => return Attempt::Elsewhere(chain(&error)),
                Err(error) => return Attempt::Unreachable(error),
            };
        match reply.status() {
            StatusCode::TEMPORARY_REDIRECT => match location(&reply) {
                Some((to, rest)) => (address, path) = (to, rest),
                None => return Attempt::Elsewhere(format!("{address} sent an invalid redirect")),
            },
            StatusCode::SERVICE_UNAVAILABLE if reply.headers().contains_key(OUTCOME) => {
                return Attempt::Undecided(format!("{address} lost leadership"));
            }
            // A follower could not proxy the request to a leader.
            StatusCode::BAD_GATEWAY if path.starts_with("/v2/") => {
                return Attempt::Elsewhere(format!("{address} cannot reach a leader"));
            }
            StatusCode::SERVICE_UNAVAILABLE => {
                return Attempt::Elsewhere(format!("{address} has no leader"));
            }
            _ => return Attempt::Responded(address, reply),
        }
    }
    Attempt::Elsewhere(format!("too many redirects from {master}"))
}

/// Checks once that the masters use no TLS, before a token is sent without it: its user may have forgotten the CA.
async fn confirm_plaintext(master: &Address) -> Result<(), HttpError> {
    static IS_CONFIRMED: AtomicBool = AtomicBool::new(false);
    if trust::token().is_some() && trust::trust().is_none() && !IS_CONFIRMED.load(Ordering::Relaxed)
    {
        let request = wire::request(master, (Method::GET, "/health"), &[], Vec::new());
        Box::pin(trust::OtherCluster::ANONYMOUS.scope(request)).await?;
        IS_CONFIRMED.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Parses the address and path of a `Location` such as `//host:port/path`.
fn location(reply: &HttpResponse) -> Option<(Address, String)> {
    let location = reply.headers().get(http::header::LOCATION)?.to_str().ok()?;
    split(location)
}

fn split(location: &str) -> Option<(Address, String)> {
    let (_, rest) = location.split_once("//")?;
    let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let path = if path.is_empty() { "/" } else { path };
    Some((address.parse().ok()?, path.to_owned()))
}

fn chain(error: &HttpError) -> String {
    match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn check(location: &str, expected: Option<(&str, &str)>) {
        let found = split(location);
        let found = found.as_ref().map(|(address, path)| (address.as_str(), path.as_str()));
        assert_eq!(found, expected, "{location}");
    }

    #[test]
    fn redirects_may_be_protocol_relative() {
        check("//10.0.0.1:5050/master/api/v1", Some(("10.0.0.1:5050", "/master/api/v1")));
        check("http://leader:5060", Some(("leader:5060", "/")));
        check("/master/state", None);
        check("//:1/x", None);
    }

    #[tokio::test]
    async fn unreachable_masters_fail_immediately() {
        let refusing = tokio::net::TcpSocket::new_v4().expect("a socket");
        refusing.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let port = refusing.local_addr().expect("a bound socket").port();
        let leader = Leader::among(&[Address::new("127.0.0.1", port)]);
        let error = leader.post("/api/v1", &[], b"{}").await.expect_err("the port is closed");
        assert!(matches!(error, LeaderError::Unreachable(_)), "{error}");
    }

    #[tokio::test]
    async fn election_timeout_applies_only_while_a_master_is_reachable() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("a bound socket").port();
        let follower = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.expect("a request");
                assert!(request[..length].starts_with(b"GET "));
                let reply = b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
                stream.write_all(reply).await.expect("an open connection");
            }
        });
        let (leader, timeout) =
            (Leader::among(&[Address::new("127.0.0.1", port)]), Duration::from_millis(300));
        let (waiting, started) = (leader.clone().with_election_timeout(timeout), Instant::now());
        let error = waiting.get("/x").await.expect_err("no master leads");
        assert!(matches!(error, LeaderError::NoLeader(waited, _) if waited == timeout), "{error}");
        assert!(started.elapsed() >= timeout);

        follower.abort();
        assert!(follower.await.is_err_and(|error| error.is_cancelled()));
        let (waiting, started) =
            (leader.with_election_timeout(2 * ELECTION_TIMEOUT), Instant::now());
        let error = waiting.get("/x").await.expect_err("the port is closed");
        assert!(matches!(error, LeaderError::Unreachable(_)), "{error}");
        assert!(started.elapsed() < ELECTION_TIMEOUT);
    }

    /// Starts a master that closes the connection on the first request and responds to the second. Its task returns
    /// both.
    async fn flaky_master() -> (Address, tokio::task::JoinHandle<[String; 2]>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("a bound socket").port();
        let master = tokio::spawn(async move {
            let mut received = [String::new(), String::new()];
            for (text, reply) in received.iter_mut().zip(["", "HTTP/1.1 202 Accepted\r\n\r\n"]) {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.expect("a request");
                *text = String::from_utf8_lossy(&request[..length]).into_owned();
                stream.write_all(reply.as_bytes()).await.expect("an open connection");
            }
            received
        });
        (Address::new("127.0.0.1", port), master)
    }

    #[tokio::test]
    async fn unanswered_change_is_retried_with_the_same_key() {
        let (address, master) = flaky_master().await;
        let leader = Leader::among(&[address]);
        leader.post_once("/x", &[], ("k", b"{}")).await.expect("a response");
        let [first, second] = master.await.expect("no panic");
        for received in [first, second] {
            assert!(received.contains("idempotency-key: k\r\n"), "{received}");
        }
    }

    #[tokio::test]
    async fn unconfirmed_change_is_reported_as_undecided() {
        let (address, master) = flaky_master().await;
        let leader = Leader::among(&[address]).with_retry_timeout(Duration::ZERO);
        let error = leader.post_once("/x", &[], ("k", b"{}")).await.expect_err("no response");
        assert!(matches!(error, LeaderError::Undecided(_)), "{error}");
        let error = anyhow::Error::from(crate::client::OperatorError::from(error));
        assert!(crate::client::is_undecided(&error.context("reserving")));
        let error = leader.post("/x", &[], b"").await.map(|_| ());
        error.expect("the master responds to the second request");
        master.await.expect("no panic");
    }

    #[tokio::test]
    async fn any_master_sends_the_min_index_header() {
        for anywhere in [false, true] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let port = listener.local_addr().expect("a bound socket").port();
            let masters = [Address::new("127.0.0.1", port)];
            let master = tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.expect("a request");
                let reply = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
                stream.write_all(reply).await.expect("an open connection");
                String::from_utf8_lossy(&request[..length]).contains("mesolith-min-index: 0")
            });
            let leader = if anywhere {
                Leader::among(&masters).any_master()
            } else {
                Leader::among(&masters)
            };
            leader.post("/api/v1", &[], b"{}").await.expect("a response");
            assert_eq!(master.await.expect("no panic"), anywhere);
        }
    }
}

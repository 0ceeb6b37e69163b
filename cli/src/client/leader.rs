//! Finds the leading master by trying each master and following redirects, with retries.

use std::time::Duration;

use http::{Method, StatusCode};
use tokio::time::{Instant, sleep};

use super::address::Address;
use super::http::{self as wire, Answer, HttpError};
use super::source::MasterSource;

/// Redirects followed before another master is asked.
const REDIRECTS_MAX: usize = 5;
/// Pause between two rounds of asking.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// How long masters that answer may take to agree on a leader.
const ELECTION_PATIENCE: Duration = Duration::from_secs(15);

/// The header of a request that any master may answer, however far it is.
const ANYWHERE: (&str, &str) = ("mesolith-min-index", "0");

/// The header of an answer that says what has become of a change; of a refusal, that it is not known.
pub(super) const OUTCOME: &str = "mesolith-outcome";
/// The header of a change that masters make once, however often it comes.
pub(super) const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The way to the leading master.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    sources: Vec<MasterSource>,
    patience: Option<Duration>,
    /// Whether reads are answered by whichever master is asked.
    anywhere: bool,
}

/// Why no leader was found.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaderError {
    /// No master could be reached at all.
    #[error("no master is reachable (check --master or MESOLITH_MASTER)")]
    Unreachable(#[source] HttpError),
    /// A master heard of a change, and nobody says what became of it.
    #[error(
        "no confirmation within {0:?}: the change may or may not have been applied (check \
         `mesolith events` once a leader is elected)"
    )]
    Undecided(Duration),
    /// Masters answer, and none of them leads.
    #[error("no leading master within {0:?}; last error: {1}")]
    NoLeader(Duration, String),
    /// The leader cannot be read from ZooKeeper.
    #[error("cannot find the leader at {0}")]
    ZooKeeper(String, #[source] zookeeper::LookupError),
}

/// What one master says.
enum Attempt {
    Answered(Address, Answer),
    Elsewhere(String),
    /// It may have done what it was asked for.
    Undecided(String),
    Unreachable(HttpError),
}

impl Leader {
    /// Asks these masters, and gives up at once when none of them can be reached.
    pub(crate) fn among(masters: &[Address]) -> Self {
        Self::new(vec![MasterSource::Addresses(masters.to_vec())])
    }

    /// Finds the leader through the values of `--master`.
    pub(crate) fn new(sources: Vec<MasterSource>) -> Self {
        Self { sources, patience: None, anywhere: false }
    }

    /// Returns the masters to contact, reading ZooKeeper if necessary.
    pub(crate) async fn addresses(&self) -> Result<Vec<Address>, LeaderError> {
        Ok(futures::future::try_join_all(self.sources.iter().map(MasterSource::resolve))
            .await?
            .concat())
    }

    /// Keeps asking for this long even while no master can be reached.
    pub(crate) fn patient(self, patience: Duration) -> Self {
        Self { patience: Some(patience), ..self }
    }

    /// Reads from the first of these masters that can be reached, as far as it has followed the leader.
    pub(crate) fn any_master(self) -> Self {
        Self { anywhere: true, ..self }
    }

    /// Posts to the leader, or to whichever master answers it; the answer is that master's, whatever its
    /// status, together with its address.
    pub(crate) async fn post(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<(Address, Answer), LeaderError> {
        self.request((Method::POST, path), headers, body).await
    }

    /// Posts a change to the leader. However often it has to be asked for until a leader answers, it is made
    /// once: masters know it by its `key`.
    pub(crate) async fn post_once(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        (key, body): (&str, &[u8]),
    ) -> Result<(Address, Answer), LeaderError> {
        let headers = &[headers, &[(IDEMPOTENCY_KEY, key)]].concat();
        self.request((Method::POST, path), headers, body).await
    }

    /// Asks the leader, or whichever master answers.
    pub(crate) async fn get(&self, path: &str) -> Result<(Address, Answer), LeaderError> {
        self.request((Method::GET, path), &[], &[]).await
    }

    pub(super) async fn request(
        &self,
        (method, path): (Method, &str),
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<(Address, Answer), LeaderError> {
        let headers = &[headers, if self.anywhere { &[ANYWHERE] } else { &[] }].concat();
        let patience = self.patience.unwrap_or(ELECTION_PATIENCE);
        let mut deadline = None;
        // whether a master may have done it, without an answer to us
        let mut undecided = false;
        loop {
            let mut last = String::from("no master is configured");
            let mut unreachable = None;
            let mut elsewhere = false;
            // A published leader that is unreachable is about to be replaced.
            let is_published =
                self.sources.iter().any(|it| matches!(it, MasterSource::ZooKeeper(_)));
            let masters = match self.addresses().await {
                Ok(masters) => masters,
                Err(error) if self.patience.is_none() && deadline.is_none() => return Err(error),
                Err(error) => {
                    last = error.to_string();
                    Vec::new()
                }
            };
            for master in &masters {
                match ask(master, (&method, path), headers, body).await {
                    Attempt::Answered(address, answer) => return Ok((address, answer)),
                    Attempt::Elsewhere(text) => (last, elsewhere) = (text, true),
                    Attempt::Undecided(text) => (last, elsewhere, undecided) = (text, true, true),
                    Attempt::Unreachable(error) => unreachable = Some(error),
                }
            }
            let impatient = self.patience.is_none() && !elsewhere && !undecided && !is_published;
            // an answer may have been waited for until now
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + patience);
            if impatient || Instant::now() >= deadline {
                return Err(match unreachable {
                    _ if undecided => LeaderError::Undecided(patience),
                    Some(error) if !elsewhere => LeaderError::Unreachable(error),
                    _ => LeaderError::NoLeader(patience, last),
                });
            }
            sleep(ROUND_PAUSE).await;
        }
    }
}

/// A key that no other change has.
pub(super) fn new_key() -> String {
    uuid::Uuid::new_v4().to_string()
}

fn is_change(headers: &[(&str, &str)]) -> bool {
    headers.iter().any(|(name, _)| *name == IDEMPOTENCY_KEY)
}

async fn ask(
    master: &Address,
    (method, path): (&Method, &str),
    headers: &[(&str, &str)],
    body: &[u8],
) -> Attempt {
    let mut address = master.clone();
    let mut path = path.to_owned();
    for _ in 0..REDIRECTS_MAX {
        let answer =
            match wire::request(&address, (method.clone(), &path), headers, body.to_vec()).await {
                Ok(answer) => answer,
                Err(error) if is_change(headers) && error.is_undecided() => {
                    return Attempt::Undecided(chain(&error));
                }
                // A redirect to a leader that has just died is no reason to give up on the master.
                Err(error) if address != *master => return Attempt::Elsewhere(chain(&error)),
                Err(error) => return Attempt::Unreachable(error),
            };
        match answer.status() {
            StatusCode::TEMPORARY_REDIRECT => match location(&answer) {
                Some((to, rest)) => (address, path) = (to, rest),
                None => return Attempt::Elsewhere(format!("{address} sent an invalid redirect")),
            },
            StatusCode::SERVICE_UNAVAILABLE if answer.headers().contains_key(OUTCOME) => {
                return Attempt::Undecided(format!("{address} lost leadership"));
            }
            // A follower could not proxy the request to a leader.
            StatusCode::BAD_GATEWAY if path.starts_with("/v2/") => {
                return Attempt::Elsewhere(format!("{address} cannot reach a leader"));
            }
            StatusCode::SERVICE_UNAVAILABLE => {
                return Attempt::Elsewhere(format!("{address} has no leader"));
            }
            _ => return Attempt::Answered(address, answer),
        }
    }
    Attempt::Elsewhere(format!("too many redirects from {master}"))
}

/// Address and path of a `Location` such as `//host:port/path`.
fn location(answer: &Answer) -> Option<(Address, String)> {
    let location = answer.headers().get(http::header::LOCATION)?.to_str().ok()?;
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
    async fn masters_that_cannot_be_reached_are_an_error_at_once() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("a bound socket").port();
        drop(listener);
        let leader = Leader::among(&[Address::new("127.0.0.1", port)]);
        let error = leader.post("/api/v1", &[], b"{}").await.expect_err("nobody listens");
        assert!(matches!(error, LeaderError::Unreachable(_)), "{error}");
    }

    /// A master that hangs up on the first request, and answers the second. Gives both.
    async fn fickle() -> (Address, tokio::task::JoinHandle<[String; 2]>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("a bound socket").port();
        let master = tokio::spawn(async move {
            let mut heard = [String::new(), String::new()];
            for (text, answer) in heard.iter_mut().zip(["", "HTTP/1.1 202 Accepted\r\n\r\n"]) {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.expect("a request");
                *text = String::from_utf8_lossy(&request[..length]).into_owned();
                stream.write_all(answer.as_bytes()).await.expect("it listens");
            }
            heard
        });
        (Address::new("127.0.0.1", port), master)
    }

    #[tokio::test]
    async fn a_change_without_an_answer_is_asked_for_again_as_the_same() {
        let (address, master) = fickle().await;
        let leader = Leader::among(&[address]);
        leader.post_once("/x", &[], ("k", b"{}")).await.expect("an answer");
        let [first, second] = master.await.expect("no panic");
        for heard in [first, second] {
            assert!(heard.contains("idempotency-key: k\r\n"), "{heard}");
        }
    }

    #[tokio::test]
    async fn whoever_gives_up_on_a_change_says_that_it_may_have_happened() {
        let (address, master) = fickle().await;
        let leader = Leader::among(&[address]).patient(Duration::ZERO);
        let error = leader.post_once("/x", &[], ("k", b"{}")).await.expect_err("no answer");
        assert!(matches!(error, LeaderError::Undecided(_)), "{error}");
        let error = anyhow::Error::from(crate::client::OperatorError::from(error));
        assert!(crate::client::is_undecided(&error.context("reserving")));
        let error = leader.post("/x", &[], b"").await.map(|_| ());
        error.expect("the master answers the second request");
        master.await.expect("no panic");
    }

    /// gaps 33
    #[tokio::test]
    async fn any_master_is_asked_with_a_header_that_it_may_answer() {
        for anywhere in [false, true] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let port = listener.local_addr().expect("a bound socket").port();
            let masters = [Address::new("127.0.0.1", port)];
            let master = tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.expect("a request");
                let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
                stream.write_all(answer).await.expect("it listens");
                String::from_utf8_lossy(&request[..length]).contains("mesolith-min-index: 0")
            });
            let leader = if anywhere {
                Leader::among(&masters).any_master()
            } else {
                Leader::among(&masters)
            };
            leader.post("/api/v1", &[], b"{}").await.expect("an answer");
            assert_eq!(master.await.expect("no panic"), anywhere);
        }
    }
}

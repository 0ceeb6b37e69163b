//! Finds the leading master, maintains the stream to it and reconnects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use agent_channel::rpc::open_session;
use agent_channel::{Feed, FromLeader, ToLeader, codec};
use agent_core::decide::Input;
use agent_core::outlet::{Outbound, Outlet};
use agent_model::error_text::error_chain;
use futures::StreamExt;
use futures::channel::oneshot;
use protocol::agents::{Welcome, from_agent, to_agent};
use protocol::recovery_term::RecoveryTerm;
use protocol::rpc::{self, ConnectOptions};
use rand::RngExt;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use super::channels::{self, OutletReceiver};
use super::failure_log::{FailureLog, cause};
use super::health::Health;
use super::health_report::HealthReporter;
use super::modules::AgentModules;
use super::recovery_fence::RecoveryFence;

/// Capacity of the queue to the leader. When it is full, the stream is closed and reopened.
const OUTBOUND_LIMIT: usize = 65_536;
/// How long a master may take to respond to a Hello.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum ping timeout. With a timeout of 0, the agent would disconnect at once.
const PING_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// How late a heartbeat may be. Agents must have left a dead leader before its successor withdraws their instances.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(2);
/// Initial backoff after all masters have failed. It doubles up to `--registration-backoff-factor`.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// Maximum number of candidate masters.
const CANDIDATES: usize = 32;
/// The cause of a failed registration with a server that lacks the channel's gRPC service.
const UNSUPPORTED_MASTER: &str = "the server is not a Mesolith master of release 0.5.0 or later; upgrade the \
    masters, or run this agent with their release. Its tasks keep running";

/// The outcome of one attempt to register.
#[derive(Debug)]
enum Outcome {
    /// This master is not the leader; another may be.
    NotLeader { leader: Option<String>, masters: Vec<String> },
    /// The master must adopt this agent, and needs its inventory.
    InventoryRequested,
    /// The connection or the registration failed, for this reason.
    Failed(String),
    /// The agent was registered, and the stream then broke.
    StreamEnded { masters: Vec<String> },
    /// The agent is stopping.
    Stopped,
}

/// Maintains a stream to the current leader for as long as the agent runs.
#[derive(Debug)]
pub(crate) struct Session {
    inputs: mpsc::Sender<Input>,
    configured: Vec<String>,
    detector: Option<zookeeper::Detector>,
    /// The quorum's members as a node has last received them, also between registrations.
    members: Option<watch::Receiver<Vec<String>>>,
    options: ConnectOptions,
    /// Masters in the order in which they are tried.
    candidates: VecDeque<String>,
    /// The configured masters, and those that the latest leader listed.
    known_masters: watch::Sender<Vec<String>>,
    backoff: Backoff,
    modules: Arc<AgentModules>,
    health: Arc<Health>,
    fence: RecoveryFence,
    feed: Feed,
    /// The client of stored secrets, and whether the agent also has a resolver.
    secrets: (task_secrets::Store, bool),
}

/// Capped exponential backoff between rounds of attempts.
#[derive(Debug)]
struct Backoff {
    limit: Duration,
    max: Duration,
}

impl Backoff {
    fn new(max: Duration) -> Self {
        Self { limit: BACKOFF_FIRST, max: max.max(BACKOFF_FIRST) }
    }

    /// Returns the next pause, a random fraction of the current limit, so that agents do not retry in lockstep.
    fn next(&mut self, fraction: f64) -> Duration {
        let pause = self.limit.mul_f64(fraction);
        self.limit = (self.limit * 2).min(self.max);
        pause
    }

    /// Resets the limit after a successful registration.
    fn reset(&mut self) {
        self.limit = BACKOFF_FIRST;
    }
}

impl Session {
    /// Creates a session that starts with the addresses in `masters`. `backoff_max` is the longest pause between
    /// rounds.
    pub(crate) fn new(
        inputs: mpsc::Sender<Input>,
        (masters, options): (Vec<String>, ConnectOptions),
        backoff_max: Duration,
        modules: Arc<AgentModules>,
        health: Arc<Health>,
        fence: RecoveryFence,
    ) -> Self {
        Self {
            inputs,
            candidates: masters.iter().cloned().collect(),
            configured: masters,
            detector: None,
            members: None,
            known_masters: watch::Sender::default(),
            options,
            backoff: Backoff::new(backoff_max),
            modules,
            health,
            fence,
            feed: Feed::default(),
            secrets: Default::default(),
        }
    }

    /// Attaches `store` to each session, and reports to the leader whether the agent has a resolver.
    pub(crate) fn with_secrets(self, store: task_secrets::Store, has_resolver: bool) -> Self {
        Self { secrets: (store, has_resolver), ..self }
    }

    /// Replaces the configured addresses with the leader that is published at `url`, if there is a URL.
    pub(crate) fn with_zookeeper(mut self, url: Option<zookeeper::Url>) -> Self {
        if let Some(url) = url {
            self.configured.clear();
            self.candidates.clear();
            self.detector = Some(zookeeper::Detector::spawn(url));
        }
        self
    }

    /// Also tries the masters in `members`.
    pub(crate) fn following(self, members: Option<watch::Receiver<Vec<String>>>) -> Self {
        Self { members, ..self }
    }

    /// Sends the addresses of all masters to `known_masters` after each registration.
    pub(crate) fn reporting_masters_to(self, known_masters: watch::Sender<Vec<String>>) -> Self {
        Self { known_masters, ..self }
    }

    /// Connects `feed` to each leader that accepts this agent.
    pub(crate) fn feeding(self, feed: Feed) -> Self {
        Self { feed, ..self }
    }

    /// Moves a newly published leader to the front of the candidates. Waits only for the first leader: after that, the
    /// agent knows the other masters and survives a ZooKeeper outage.
    async fn detect(&mut self) {
        let members = self.members.as_ref().map(|it| it.borrow().clone());
        self.add_candidates(members.unwrap_or_default());
        let Some(detector) = &mut self.detector else { return };
        while detector.addresses().is_empty() {
            detector.changed().await;
        }
        let published = detector.addresses();
        if published != self.configured {
            for address in published.iter().rev() {
                self.prefer(Some(address.clone()));
            }
            self.configured = published;
        }
    }

    /// Runs until the event loop stops.
    pub(crate) async fn run(mut self) {
        let mut tries = 0;
        let mut has_warned = false;
        let mut failures = FailureLog::default();
        // Stays set until registration, so that each later leader also learns that this agent is ahead.
        let mut is_ahead = false;
        loop {
            self.detect().await;
            let Some(master) = self.candidates.pop_front() else {
                self.add_candidates(self.configured.clone());
                continue;
            };
            tries += 1;
            let (Ok(mut outcome) | Err(mut outcome)) =
                Box::pin(self.try_master(&master, is_ahead)).await;
            if matches!(outcome, Outcome::InventoryRequested) {
                is_ahead = true;
                if failures.is_due(&master, "inventory") {
                    tracing::warn!(
                        master,
                        "this agent is ahead of the masters' journal; sending its inventory"
                    );
                }
                outcome = Box::pin(self.try_master(&master, true))
                    .await
                    .unwrap_or_else(|outcome| outcome);
            }
            match outcome {
                Outcome::Stopped => return,
                Outcome::StreamEnded { masters } => {
                    tracing::info!(master, "disconnected from the leader");
                    self.backoff.reset();
                    failures = FailureLog::default();
                    (tries, has_warned, is_ahead) = (0, false, false);
                    self.add_candidates(masters);
                }
                Outcome::NotLeader { leader, masters } => {
                    self.add_candidates(masters);
                    if leader.is_none() && has_warned {
                        failures.log(&master, "no leader is elected");
                    }
                    self.prefer(leader);
                }
                Outcome::InventoryRequested => {
                    failures.log(&master, "the master ignored the inventory");
                }
                Outcome::Failed(cause) => failures.log(&master, &cause),
            }
            self.add_candidates(vec![master]);
            if tries >= self.candidates.len() {
                tries = 0;
                // Logged once until the next registration.
                if !std::mem::replace(&mut has_warned, true) {
                    let masters = &self.candidates;
                    tracing::warn!(?masters, "not registered with any master yet; retrying");
                }
                let fraction = rand::rng().random_range(0.0..1.0);
                sleep(self.backoff.next(fraction)).await;
            }
        }
    }

    /// Appends the masters that are not candidates yet.
    fn add_candidates(&mut self, masters: Vec<String>) {
        for master in masters {
            if !self.candidates.contains(&master) && self.candidates.len() < CANDIDATES {
                self.candidates.push_back(master);
            }
        }
    }

    fn prefer(&mut self, leader: Option<String>) {
        if let Some(leader) = leader {
            self.candidates.retain(|it| *it != leader);
            self.candidates.push_front(leader);
        }
    }

    /// Registers with one master and serves the stream until it ends. An early end is returned as the error.
    async fn try_master(&self, master: &str, with_inventory: bool) -> Result<Outcome, Outcome> {
        let channel = rpc::session_channel(master, &self.options)
            .map_err(|error| Outcome::Failed(error_chain(&error)))?;
        let (outbound, OutletReceiver { messages: received, .. }) =
            channels::outlet(OUTBOUND_LIMIT);
        let hello = self
            .request(|reply| {
                if with_inventory {
                    Input::InventoryRequested { reply }
                } else {
                    Input::Greeting { reply }
                }
            })
            .await?;
        let hello = Outbound::Base(from_agent::Message::Hello(*hello));
        if !outbound.try_send(hello) {
            return Err(Outcome::Failed("cannot queue the registration".to_owned()));
        }
        let modules = Arc::clone(&self.modules);
        let messages = ReceiverStream::new(received)
            .then(move |it| Arc::clone(&modules).before_send(it))
            .map(encode)
            .boxed();
        let mut reporter =
            HealthReporter { channel: channel.clone(), fault: self.health.subscribe() };
        let mut request = reporter.attach(rpc::session_request(messages));
        self.fence.announce(request.metadata_mut());
        let opened = open_session(channel.clone(), request);
        let timed_out = |_| Outcome::Failed(format!("no response within {GREETING_TIMEOUT:?}"));
        let opened = timeout(GREETING_TIMEOUT, opened).await.map_err(timed_out)?;
        let response = opened.map_err(|status| match status.code() {
            Code::Unimplemented => Outcome::Failed(UNSUPPORTED_MASTER.to_owned()),
            _ => Outcome::Failed(cause(&status)),
        })?;
        let has_heartbeats = response.metadata().contains_key(rpc::HEARTBEAT_HEADER);
        let silence_max = if has_heartbeats {
            rpc::KEEPALIVE_INTERVAL + HEARTBEAT_DELAY_MAX
        } else {
            Duration::MAX
        };
        let reports = reporter.run(response.metadata().clone());
        let feed = super::feed::follow(&self.feed, channel.clone(), response.metadata().clone());
        let secrets = self.secrets.0.attach(channel, response.metadata().clone(), self.secrets.1);
        let recovery = RecoveryTerm::of(response.metadata());
        let mut inbound = Inbound { messages: response.into_inner(), silence_max, recovery };
        let first = timeout(GREETING_TIMEOUT, next(&mut inbound)).await.map_err(timed_out)?;
        match first {
            Some(FromLeader::Base(to_agent::Message::Welcome(welcome))) => {
                tokio::select! {
                    outcome = self.serve(master, (welcome, outbound, inbound), feed) => outcome,
                    outcome = reports => outcome,
                    outcome = secrets => outcome,
                }
            }
            Some(FromLeader::Base(to_agent::Message::NotLeader(redirect))) => {
                let leader = Some(redirect.leader).filter(|leader| !leader.is_empty());
                Ok(Outcome::NotLeader { leader, masters: redirect.masters })
            }
            Some(FromLeader::Base(to_agent::Message::Refused(refused))) => {
                let cause = format!("rejected by the master: {}", refused.reason);
                let refused = to_agent::Message::Refused(refused);
                self.submit(Input::Directive(Box::new(refused))).await?;
                Ok(Outcome::Failed(cause))
            }
            Some(FromLeader::Base(to_agent::Message::InventoryRequest(_))) => {
                Ok(Outcome::InventoryRequested)
            }
            _ => Err(Outcome::Failed("the master closed the connection".to_owned())),
        }
    }

    async fn serve(
        &self,
        master: &str,
        (welcome, outbound, mut inbound): (Welcome, Arc<dyn Outlet<Outbound>>, Inbound),
        feed: impl Future<Output = Result<(), Outcome>>,
    ) -> Result<Outcome, Outcome> {
        let masters = welcome.masters.clone();
        let ping_timeout = Duration::from_millis(welcome.ping_timeout_ms).max(PING_TIMEOUT_MIN);
        let term = welcome.term;
        // The event loop holds the only sender, so the stream ends when it drops it.
        let is_ours = self.request(|reply| Input::Welcomed { welcome, outbound, reply }).await?;
        if !is_ours {
            return Err(Outcome::Failed(format!(
                "the master's term {term} is older than this agent's, or its cluster ID differs"
            )));
        }
        if let Some(recovery) = inbound.recovery.take() {
            self.fence.record(recovery).await;
        }
        tracing::info!(master, term, "registered with the leader");
        self.known_masters.send_replace([&self.configured[..], &masters[..]].concat());
        let directives = async {
            while let Ok(Some(message)) = timeout(ping_timeout, next(&mut inbound)).await {
                match message {
                    FromLeader::Base(mut directive) => {
                        self.modules.before_directive(&mut directive).await;
                        self.submit(Input::Directive(Box::new(directive))).await?;
                    }
                    FromLeader::Order(order) => self.submit(Input::Order(Box::new(order))).await?,
                    FromLeader::Unknown => {}
                }
            }
            Ok::<(), Outcome>(())
        };
        // The feed starts only now, so that a leader that this agent has rejected cannot change its view.
        tokio::select! {
            ended = directives => ended?,
            ended = feed => ended?,
        }
        self.submit(Input::Disconnected).await?;
        Ok(Outcome::StreamEnded { masters })
    }

    async fn submit(&self, input: Input) -> Result<(), Outcome> {
        self.inputs.send(input).await.map_err(|_| Outcome::Stopped)
    }

    async fn request<T>(
        &self,
        input: impl FnOnce(oneshot::Sender<T>) -> Input,
    ) -> Result<T, Outcome> {
        let (reply, response) = oneshot::channel();
        self.submit(input(reply)).await?;
        response.await.map_err(|_| Outcome::Stopped)
    }
}

fn encode(message: Outbound) -> Vec<u8> {
    codec::encode_to_leader(match message {
        Outbound::Base(base) => ToLeader::Base(base),
        Outbound::Notice(notice) => ToLeader::Notice(notice),
    })
}

/// The stream from a master.
struct Inbound {
    messages: Streaming<FromLeader>,
    /// The master counts as unreachable after this long without a heartbeat or another message.
    silence_max: Duration,
    /// The latest recovery of the master's quorum, if it has had one.
    recovery: Option<RecoveryTerm>,
}

/// Returns the next message, or `None` once the stream has ended for any reason.
async fn next(inbound: &mut Inbound) -> Option<FromLeader> {
    loop {
        match timeout(inbound.silence_max, inbound.messages.message()).await.ok()? {
            // A heartbeat, or a message of an unknown kind.
            Ok(Some(FromLeader::Unknown)) => {}
            Ok(message) => return message,
            Err(status) => {
                tracing::debug!(%status, "connection to master failed");
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(max_ms: u64, fractions: &[f64], expected_ms: &[u64]) {
        let mut backoff = Backoff::new(Duration::from_millis(max_ms));
        let pauses: Vec<_> = fractions.iter().map(|fraction| backoff.next(*fraction)).collect();
        let expected: Vec<_> = expected_ms.iter().copied().map(Duration::from_millis).collect();
        assert_eq!(pauses, expected);
        backoff.reset();
        assert_eq!(backoff.next(1.0), BACKOFF_FIRST);
    }

    #[test]
    fn backoff_is_random_and_exponential() {
        check(1_000, &[1.0; 7], &[50, 100, 200, 400, 800, 1_000, 1_000]);
        check(1_000, &[0.0, 0.5, 0.5], &[0, 50, 100]);
        check(0, &[1.0; 3], &[50; 3]);
    }
}

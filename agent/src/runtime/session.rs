//! Finds the leading master, maintains the stream to it and reconnects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use agent_core::decide::Input;
use agent_core::outlet::Outlet;
use agent_model::error_text::error_chain;
use futures::StreamExt;
use futures::channel::oneshot;
use protocol::agents::{FromAgent, ToAgent, Welcome, from_agent, to_agent};
use protocol::rpc::{self, ConnectOptions};
use rand::RngExt;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::channels::{self, OutletReceiver};
use super::failure_log::{FailureLog, cause};
use super::modules::AgentModules;

/// Messages that may wait for the leader to read them; beyond, the stream is given up and a new one
/// begun.
const OUTBOUND_LIMIT: usize = 65_536;
/// How long a master may take to answer a Hello.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest ping timeout that is believed; a master that says 0 would be left at once.
const PING_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// First pause after all masters were tried in vain; it doubles up to the flag's.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// Masters that are remembered as worth a try.
const CANDIDATES: usize = 32;

/// Why one try to reach a leader ended.
#[derive(Debug)]
enum End {
    /// This master is not the leader; another may be.
    NotLeader { leader: Option<String>, masters: Vec<String> },
    /// The master must adopt this agent, and needs its inventory.
    InventoryRequested,
    /// The connection or the registration failed, for this reason.
    Failed(String),
    /// The stream did its work and broke.
    Held { masters: Vec<String> },
    /// The agent ends.
    Stopped,
}

/// Holds a stream to the leader, whichever master that is, for as long as the agent runs.
#[derive(Debug)]
pub(crate) struct Session {
    inputs: mpsc::Sender<Input>,
    configured: Vec<String>,
    detector: Option<zookeeper::Detector>,
    way: ConnectOptions,
    /// Masters in the order in which they are to be tried.
    candidates: VecDeque<String>,
    backoff: Backoff,
    modules: Arc<AgentModules>,
}

/// How long to pause after all masters were tried in vain: up to a limit that doubles each time, and
/// has a limit itself.
#[derive(Debug)]
struct Backoff {
    limit: Duration,
    max: Duration,
}

impl Backoff {
    fn new(max: Duration) -> Self {
        Self { limit: BACKOFF_FIRST, max: max.max(BACKOFF_FIRST) }
    }

    /// The next pause: a share of the limit, drawn at random so that agents do not come in step
    /// (semantics 220).
    fn next(&mut self, share: f64) -> Duration {
        let pause = self.limit.mul_f64(share);
        self.limit = (self.limit * 2).min(self.max);
        pause
    }

    /// A stream was held: the next one is not to blame for what was before.
    fn reset(&mut self) {
        self.limit = BACKOFF_FIRST;
    }
}

impl Session {
    /// `masters` are the addresses to begin with; `backoff_max` is the longest pause between two
    /// rounds.
    pub(crate) fn new(
        inputs: mpsc::Sender<Input>,
        (masters, way): (Vec<String>, ConnectOptions),
        backoff_max: Duration,
        modules: Arc<AgentModules>,
    ) -> Self {
        Self {
            inputs,
            candidates: masters.iter().cloned().collect(),
            configured: masters,
            detector: None,
            way,
            backoff: Backoff::new(backoff_max),
            modules,
        }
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

    /// Moves a newly published leader to the front of the candidates. Waits only for the first leader: after that, the
    /// agent knows the other masters and survives a ZooKeeper outage.
    async fn detect(&mut self) {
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

    /// Runs until the agent's loop is gone.
    pub(crate) async fn run(mut self) {
        let mut tries = 0;
        let mut complained = false;
        let mut failures = FailureLog::default();
        // Stays set until registration: at feature level 1, only the first leader after a restore detects it.
        let mut is_ahead = false;
        loop {
            self.detect().await;
            let Some(master) = self.candidates.pop_front() else {
                self.learn(self.configured.clone());
                continue;
            };
            tries += 1;
            let (Ok(mut end) | Err(mut end)) = Box::pin(self.try_master(&master, is_ahead)).await;
            if matches!(end, End::InventoryRequested) {
                is_ahead = true;
                if failures.is_due(&master, "inventory") {
                    tracing::warn!(
                        master,
                        "this agent is ahead of the masters' journal; sending its inventory"
                    );
                }
                end = Box::pin(self.try_master(&master, true)).await.unwrap_or_else(|end| end);
            }
            match end {
                End::Stopped => return,
                End::Held { masters } => {
                    tracing::info!(master, "disconnected from the leader");
                    self.backoff.reset();
                    failures = FailureLog::default();
                    (tries, complained, is_ahead) = (0, false, false);
                    self.learn(masters);
                }
                End::NotLeader { leader, masters } => {
                    self.learn(masters);
                    if leader.is_none() && complained {
                        failures.log(&master, "no leader is elected");
                    }
                    self.prefer(leader);
                }
                End::InventoryRequested => {
                    failures.log(&master, "the master ignored the inventory");
                }
                End::Failed(cause) => failures.log(&master, &cause),
            }
            self.learn(vec![master]);
            if tries >= self.candidates.len() {
                tries = 0;
                // once, until the agent was registered again
                if !std::mem::replace(&mut complained, true) {
                    let masters = &self.candidates;
                    tracing::warn!(?masters, "not registered with any master yet; retrying");
                }
                let share = rand::rng().random_range(0.0..1.0);
                sleep(self.backoff.next(share)).await;
            }
        }
    }

    /// Puts masters at the end of the queue, unless they are in it.
    fn learn(&mut self, masters: Vec<String>) {
        for master in masters {
            if !self.candidates.contains(&master) && self.candidates.len() < CANDIDATES {
                self.candidates.push_back(master);
            }
        }
    }

    fn prefer(&mut self, leader: Option<String>) {
        if let Some(leader) = leader {
            self.candidates.retain(|known| *known != leader);
            self.candidates.push_front(leader);
        }
    }

    /// One try, from Hello to its end; what cut it short comes as an error.
    async fn try_master(&self, master: &str, with_inventory: bool) -> Result<End, End> {
        let channel = rpc::session_channel(master, &self.way)
            .map_err(|error| End::Failed(error_chain(&error)))?;
        let (outbound, OutletReceiver { messages: received, .. }) =
            channels::outlet(OUTBOUND_LIMIT);
        let hello = self
            .ask(|reply| {
                if with_inventory {
                    Input::InventoryRequested { reply }
                } else {
                    Input::Greeting { reply }
                }
            })
            .await?;
        let hello = FromAgent { message: Some(from_agent::Message::Hello(*hello)) };
        if !outbound.try_send(hello) {
            return Err(End::Failed("cannot queue the registration".to_owned()));
        }
        let modules = Arc::clone(&self.modules);
        let messages =
            ReceiverStream::new(received).then(move |it| Arc::clone(&modules).before_send(it));
        let mut client = rpc::agents_client(channel);
        let opened = client.session(rpc::session_request(messages));
        let timed_out = |_| End::Failed(format!("no response within {GREETING_TIMEOUT:?}"));
        let opened = timeout(GREETING_TIMEOUT, opened).await.map_err(timed_out)?;
        let response = opened.map_err(|status| End::Failed(cause(&status)))?;
        let has_heartbeats = response.metadata().contains_key(rpc::HEARTBEAT_HEADER);
        let silence_max = if has_heartbeats { 2 * rpc::KEEPALIVE_INTERVAL } else { Duration::MAX };
        let mut inbound = Inbound { messages: response.into_inner(), silence_max };
        let first = timeout(GREETING_TIMEOUT, next(&mut inbound)).await.map_err(timed_out)?;
        match first {
            Some(to_agent::Message::Welcome(welcome)) => {
                self.hold(master, welcome, outbound, inbound).await
            }
            Some(to_agent::Message::NotLeader(answer)) => {
                let leader = Some(answer.leader).filter(|leader| !leader.is_empty());
                Ok(End::NotLeader { leader, masters: answer.masters })
            }
            Some(to_agent::Message::Refused(refused)) => {
                let cause = format!("rejected by the master: {}", refused.reason);
                let refused = to_agent::Message::Refused(refused);
                self.tell(Input::Directive(Box::new(refused))).await?;
                Ok(End::Failed(cause))
            }
            Some(to_agent::Message::InventoryRequest(_)) => Ok(End::InventoryRequested),
            _ => Err(End::Failed("the master closed the connection".to_owned())),
        }
    }

    async fn hold(
        &self,
        master: &str,
        welcome: Welcome,
        outbound: Arc<dyn Outlet<FromAgent>>,
        mut inbound: Inbound,
    ) -> Result<End, End> {
        let masters = welcome.masters.clone();
        let ping_timeout = Duration::from_millis(welcome.ping_timeout_ms).max(PING_TIMEOUT_MIN);
        let term = welcome.term;
        // The loop alone keeps the sending end: when it lets go, the stream ends.
        let is_ours = self.ask(|reply| Input::Welcomed { welcome, outbound, reply }).await?;
        if !is_ours {
            return Err(End::Failed(format!(
                "the master's term {term} is older than this agent's, or its cluster ID differs; if the \
                 masters were restored from a backup, upgrade them so that they can adopt this agent"
            )));
        }
        tracing::info!(master, term, "registered with the leader");
        while let Ok(Some(mut message)) = timeout(ping_timeout, next(&mut inbound)).await {
            self.modules.before_directive(&mut message).await;
            self.tell(Input::Directive(Box::new(message))).await?;
        }
        self.tell(Input::Disconnected).await?;
        Ok(End::Held { masters })
    }

    async fn tell(&self, input: Input) -> Result<(), End> {
        self.inputs.send(input).await.map_err(|_| End::Stopped)
    }

    async fn ask<T>(&self, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Result<T, End> {
        let (reply, answer) = oneshot::channel();
        self.tell(input(reply)).await?;
        answer.await.map_err(|_| End::Stopped)
    }
}

/// The stream from a master.
struct Inbound {
    messages: Streaming<ToAgent>,
    /// The master counts as unreachable after this long without a heartbeat or another message.
    silence_max: Duration,
}

/// The next message; nothing when the stream is over, however it ended.
async fn next(inbound: &mut Inbound) -> Option<to_agent::Message> {
    loop {
        match timeout(inbound.silence_max, inbound.messages.message()).await.ok()? {
            // A heartbeat, or a message of an unknown kind.
            Ok(Some(ToAgent { message: None })) => {}
            Ok(Some(ToAgent { message })) => return message,
            Ok(None) => return None,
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

    fn check(max_ms: u64, shares: &[f64], expected_ms: &[u64]) {
        let mut backoff = Backoff::new(Duration::from_millis(max_ms));
        let pauses: Vec<_> = shares.iter().map(|share| backoff.next(*share)).collect();
        let expected: Vec<_> = expected_ms.iter().copied().map(Duration::from_millis).collect();
        assert_eq!(pauses, expected);
        backoff.reset();
        assert_eq!(backoff.next(1.0), BACKOFF_FIRST);
    }

    /// semantics 220
    #[test]
    fn pauses_are_drawn_from_an_interval_that_doubles() {
        check(1_000, &[1.0; 7], &[50, 100, 200, 400, 800, 1_000, 1_000]);
        check(1_000, &[0.0, 0.5, 0.5], &[0, 50, 100]);
        check(0, &[1.0; 3], &[50; 3]);
    }
}

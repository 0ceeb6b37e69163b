//! Stops a host's tasks before it shuts down: the members of sets in their turns, and then all remaining containers.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use agent_containers::containerizer::hooks;
use agent_containers::launcher::orphans;
use agent_core::decide::Input;
use futures::channel::oneshot;
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::leases::Leases;

const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the members of sets wait for their turns. The agent's unit has `TimeoutStopSec=90`.
const TURN_TIMEOUT: Duration = Duration::from_secs(75);
/// The wait ends after this time without a response. It covers an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// An announcement or its response may be lost, and is repeated after this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns once a stopping agent may exit. If only the agent stops, its containers keep running, and nothing is announced.
pub(super) async fn prepare(leases: &Leases, inputs: mpsc::Sender<Input>) {
    if is_host_stopping().await {
        let members = await_members(&inputs, (TURN_TIMEOUT, LEADER_TIMEOUT));
        if let ((), Err(cause)) = tokio::join!(leases.announce_shutdown(), members) {
            tracing::warn!("cannot stop the members of sets in turn: {cause}");
        }
    }
}

async fn is_host_stopping() -> bool {
    let mut command = Command::new("systemctl");
    command.arg("is-system-running").stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(SYSTEMD_TIMEOUT, command.output()).await;
    matches!(output, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}

/// Waits until the leader has stopped this host's members, or returns why it has not.
async fn await_members(
    inputs: &mpsc::Sender<Input>,
    (turn_timeout, leader_timeout): (Duration, Duration),
) -> Result<(), &'static str> {
    let began = Instant::now();
    let (mut responded_at, mut known) = (began, None);
    while began.elapsed() < turn_timeout {
        let announcement = async {
            let (reply, response) = oneshot::channel();
            inputs.send(Input::HostStopping(reply)).await.ok()?;
            response.await.ok()
        };
        match timeout(RESPONSE_TIMEOUT, announcement).await.ok().flatten() {
            Some(0) => return Ok(()),
            Some(count) => {
                responded_at = Instant::now();
                if known.replace(count) != Some(count) {
                    tracing::info!(count, "waiting for the members of sets to stop in turn");
                }
            }
            None if responded_at.elapsed() >= leader_timeout => return Err("no leader responds"),
            None => {}
        }
        sleep(POLL_INTERVAL).await;
    }
    Err("the time limit has passed")
}

/// Terminates the current user's containers whose runtime directory is below the canonical path `under`, each with its
/// pre-stop hooks and its grace period. No agent needs to be running. Returns the ids of the containers that outlast the timeout.
///
/// Their tasks fail with `REASON_AGENT_RESTARTED`, as after a reboot. The proxies of the ingress exit too.
pub fn stop_containers(under: &Path, timeout: Duration) -> Vec<String> {
    let run_hooks = |directory: &Path| hooks::run_at_shutdown(directory, timeout / 2);
    let running = orphans::terminate_below(under, timeout, run_hooks);
    ingress::process::stop_below(under);
    running
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);
    const SHORT: Duration = Duration::from_millis(100);

    /// Returns how a wait ends whose announcements get these responses.
    async fn outcome(
        limits: (Duration, Duration),
        counts: impl IntoIterator<Item = Option<u32>>,
    ) -> Result<(), &'static str> {
        let (inputs, mut received) = mpsc::channel(1);
        let leader = async {
            for count in counts {
                let Some(Input::HostStopping(reply)) = received.recv().await else { return };
                let _ = count.map(|count| reply.send(count));
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            result = await_members(&inputs, limits) => result,
            () = leader => panic!("an unexpected input"),
        }
    }

    #[tokio::test]
    async fn a_host_waits_for_its_members_within_the_limits() {
        assert_eq!(outcome((LONG, LONG), [Some(2), None, Some(1), Some(0)]).await, Ok(()));
        let refusals = std::iter::repeat(Some(1));
        assert_eq!(outcome((SHORT, LONG), refusals).await, Err("the time limit has passed"));
        assert_eq!(outcome((LONG, SHORT), [Some(1), None]).await, Err("no leader responds"));
    }
}

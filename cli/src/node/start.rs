//! Starts a node's daemons, and waits until the leader has them.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{bail, ensure};
use cli_client::interrupt::Interrupts;
use cli_client::say::say;
use pki::Role;
use pki::api::Cluster;
use pki::client::ClientError;
use tokio::time::{Instant, sleep};

use super::daemons::Daemon;
use super::foreground::Children;
use super::host::Host;
use super::{packages, units};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// How long the units may take. A new master first copies the journal.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
const UNIT_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long the first test of the links may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a running master may take to load a new certificate.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(15);
/// After this long, the cause of the delay is printed.
const SLOW: Duration = Duration::from_secs(15);

/// How the daemons run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Systemd,
    Foreground,
    /// The operator starts them.
    None,
}

/// Why the daemons start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The node is new or has another address, so a broken link is an error.
    Arrival,
    /// They may be running already.
    Repetition,
    /// Those that run another executable are restarted.
    Upgrade,
}

/// Starts the daemons, and calls `announce` once the node is ready. In the foreground, runs until a signal arrives.
pub(crate) async fn run(
    host: &Host,
    (mode, occasion): (Mode, Occasion),
    announce: impl AsyncFnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let conclude = async |cluster: Cluster| {
        await_names(host).await?;
        describe(host, &cluster);
        announce().await?;
        let has_problems = cluster.node.is_some_and(|it| !it.problems.is_empty());
        ensure!(
            !has_problems || (mode, occasion) != (Mode::Systemd, Occasion::Arrival),
            "the node has joined and runs, but has the problems above; fix them, and check with `mesolith status`"
        );
        Ok(())
    };
    let is_running = || Daemon::of(host).all(|it| it.is_running(host));
    match mode {
        Mode::None => {
            say(&format!(
                "the node is set up; start its daemons with --node-dir={}",
                host.dir().path().display()
            ));
            Ok(())
        }
        Mode::Foreground if is_running() => {
            say(
                "the daemons are already running; they use another address or role only after a restart",
            );
            conclude(wait(host).await?).await
        }
        Mode::Foreground => in_foreground(host, async { conclude(wait(host).await?).await }).await,
        Mode::Systemd => {
            if host.profile.agent_port.is_some() {
                packages::install_missing()?;
            }
            // A running node stays upgradable. The condition `restic-unsuitable` reports what it lacks.
            if occasion != Occasion::Upgrade {
                packages::provide_for_backups(true)?;
            }
            let outdated: Vec<_> = Daemon::of(host)
                .filter(|it| occasion == Occasion::Upgrade && units::is_outdated(*it))
                .collect();
            units::install(host)?;
            units::restart(outdated)?;
            let cluster = tokio::select! {
                cluster = wait(host) => cluster?,
                failed = watch_units(host) => return failed,
            };
            conclude(cluster).await
        }
    }
}

async fn watch_units(host: &Host) -> anyhow::Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    while Instant::now() < deadline {
        sleep(UNIT_CHECK_INTERVAL).await;
        units::check_running(host)?;
    }
    bail!(
        "the node is not ready after {READY_TIMEOUT:?}, and its daemons keep trying; see `journalctl -u 'mesolith-*'`"
    )
}

async fn in_foreground(
    host: &Host,
    ready: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let mut interrupts = Interrupts::new()?;
    let mut children = Children::start(host)?;
    let running = async {
        tokio::select! {
            ready = ready => ready?,
            failed = children.first_exit() => failed?,
        }
        children.supervise().await
    };
    let result = tokio::select! {
        result = running => result,
        _ = interrupts.next() => Ok(()),
    };
    children.stop().await;
    if result.is_ok() && host.profile.agent_port.is_some() {
        let runtime_dir = host.work_dir.join("run");
        say(&format!(
            "tasks keep running; to stop them: mesolith agent stop-containers --under {}",
            runtime_dir.display()
        ));
    }
    result
}

/// Waits until the node's master is a voter, and its agent has registered and tested its links.
async fn wait(host: &Host) -> anyhow::Result<Cluster> {
    let (began, mut has_warned, mut probing_since) = (Instant::now(), false, None);
    loop {
        let cause = match pki::client::status(&host.dir()).await {
            Ok(cluster) => match &cluster.node {
                Some(node)
                    if node.role == Role::Master
                        && node.quorum.as_ref().is_none_or(|it| it == "learner") =>
                {
                    format!(
                        "the master is not a voter yet; check that the other masters can reach port {}",
                        host.profile.port
                    )
                }
                Some(node)
                    if node.is_probing
                        && probing_since.get_or_insert_with(Instant::now).elapsed()
                            < PROBE_TIMEOUT =>
                {
                    "the agent is testing its links".to_owned()
                }
                Some(node) if node.agent.is_some() || host.profile.agent_port.is_none() => {
                    return Ok(cluster);
                }
                _ => "the agent has not registered yet".to_owned(),
            },
            Err(ClientError::Unavailable(cause)) => format!("no leader responds: {cause}"),
            Err(error) => return Err(error.into()),
        };
        if began.elapsed() > SLOW && !std::mem::replace(&mut has_warned, true) {
            say(&format!("still waiting: {cause}"));
        }
        sleep((began.elapsed() / 20).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
    }
}

/// Waits until the node's master serves all names of its certificate.
async fn await_names(host: &Host) -> anyhow::Result<()> {
    let (node, deadline) = (&host.profile.node, Instant::now() + RELOAD_TIMEOUT);
    let (dir, address) =
        (host.dir(), SocketAddr::new(host.local_ip(), host.profile.port).to_string());
    for name in node.alt_names.iter().filter(|_| node.role == Role::Master) {
        while pki::client::lacks_name(&dir, &address, name).await? {
            if Instant::now() >= deadline {
                // An error would stop the daemons that run in the foreground.
                say(&format!("warning: the master does not serve the name {name} yet; restart it"));
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

fn describe(host: &Host, cluster: &Cluster) {
    let (node, daemons) =
        (&host.profile.node, Daemon::of(host).map(Daemon::name).collect::<Vec<_>>());
    for problem in cluster.node.iter().flat_map(|it| &it.problems) {
        say(&format!("warning: {problem}"));
    }
    say(&format!("node '{}' is ready at {}: {}", node.name, node.ip, daemons.join(" and ")));
    if node.role == Role::Master && cluster.masters.len().is_multiple_of(2) {
        say(&format!(
            "the cluster has {} masters; join one more, because an even number tolerates no additional failure",
            cluster.masters.len()
        ));
    }
}

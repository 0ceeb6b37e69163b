//! Changes an existing node in place, and keeps a copy of its disk from acting as the node.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use cli_client::interfaces::has_address;
use cli_client::say::say;
use pki::api::Change;
use pki::client::{self, ClientError};
use pki::{JoinToken, Role};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::daemons::Daemon;
use super::host::Host;
use super::start::Mode;
use super::{machine, units};

/// The file that marks the journal of a demoted master.
const DEMOTED: &str = "demoted";

/// How long a daemon waits for its address at boot, before it takes another.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the masters may take to elect a leader, also after they have moved.
const LEADER_TIMEOUT: Duration = Duration::from_secs(45);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// What accompanies a change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request<'a> {
    pub(super) token: Option<&'a JoinToken>,
    /// Whether the operator has declared that the original machine is gone.
    pub(super) replaces: bool,
    pub(super) mode: Mode,
}

/// Returns whether the node's address is no longer one of this host's. A daemon with its own `--ip` may never have had it.
pub(super) fn has_lost_address(host: &Host) -> bool {
    let mut flags = host.profile.agent_flags.iter().chain(&host.profile.master_flags);
    !has_address(host.local_ip()) && !flags.any(|it| it.split('=').next() == Some("--ip"))
}

/// Follows a change of the host's address before a daemon starts.
pub(crate) async fn follow(host: &Host) -> anyhow::Result<Host> {
    let deadline = Instant::now() + ADDRESS_TIMEOUT;
    while has_lost_address(host) && Instant::now() < deadline {
        sleep(RETRY_INTERVAL).await;
    }
    // The host's other daemon may have followed already.
    let host = Host::open(&host.work_dir)?;
    // A master needs no leader to move, and would otherwise keep the address of a bridge or of another network.
    if host.profile.node.role == Role::Master && has_lost_address(&host) {
        ensure!(
            is_connected(&host).await?,
            "this host does not have the address {}, and its network seems down; if the address has changed, run `mesolith join --ip NEW`",
            host.local_ip()
        );
    }
    apply(&host, host.clone(), Request { token: None, replaces: false, mode: Mode::Foreground })
        .await
}

/// Returns whether a host reaches another master, or has a default route if there is none.
async fn is_connected(host: &Host) -> anyhow::Result<bool> {
    let mut others = host.dir().masters()?;
    others.retain(|it| *it != host.master_address());
    for address in &others {
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address.as_str())).await {
            return Ok(true);
        }
    }
    Ok(others.is_empty() && machine::has_default_route())
}

/// Makes `host` what `wanted` describes, in the cluster and in its files, and returns the result.
pub(super) async fn apply(
    host: &Host,
    mut wanted: Host,
    request: Request<'_>,
) -> anyhow::Result<Host> {
    let is_other = machine::is_other(host.profile.machine.as_deref());
    if request.mode != Mode::None && has_lost_address(host) {
        if is_other && !request.replaces {
            return report_clone(host).await;
        }
        if wanted.local_ip() == host.local_ip() {
            let lost = format!(
                "this host no longer has the address {}; run `mesolith join --ip NEW`",
                host.local_ip()
            );
            ensure!(!host.profile.binds_ip, lost);
            let master = host.dir().masters()?.into_iter().find(|it| *it != host.master_address());
            wanted.set_addresses(machine::own_address(master.as_deref()).context(lost)?, None);
        }
    }
    let (local, has_moved) = (wanted.local_ip(), wanted.profile.node.ip != host.profile.node.ip);
    ensure!(
        local == host.local_ip() || request.mode == Mode::None || has_address(local),
        "this host does not have the address {local}; if that belongs to a NAT, pass it as --advertise-ip"
    );
    let roles = (host.profile.node.role, wanted.profile.node.role);
    ensure!(
        roles != (Role::Agent, Role::Master) || !Daemon::Master.is_running(host),
        "the master from before this node's demotion still runs; stop it first"
    );
    if !wanted.profile.node.matches(&host.profile.node) {
        if has_moved && is_other && !request.replaces {
            return report_clone(host).await;
        }
        send(host, &wanted, request.token).await?;
    }
    if host.profile.machine.is_none() || request.replaces || !is_other {
        wanted.profile.machine = machine::identify(local).or(wanted.profile.machine.take());
    }
    if wanted.profile != host.profile {
        store(host, &wanted)?;
        if request.mode == Mode::Systemd {
            adjust_units(host, &wanted)?;
        }
        if roles == (Role::Master, Role::Agent) {
            let journal = host.work_dir.join(Daemon::Master.name());
            let marked = std::fs::create_dir_all(&journal)
                .and_then(|()| std::fs::write(journal.join(DEMOTED), ""));
            marked.with_context(|| format!("cannot write to {}", journal.display()))?;
            clear_demoted_journal(host)?;
        }
    }
    Ok(wanted)
}

/// Repeats a change that the host has, but its certificate lacks, because restored masters have issued that.
pub(crate) async fn repeat_lost(host: &Host, token: Option<&JoinToken>) -> anyhow::Result<()> {
    if host.dir().subject()?.matches(&host.profile.node) {
        return Ok(());
    }
    send(host, host, token).await
}

async fn report_clone(host: &Host) -> anyhow::Result<Host> {
    let request = Change { node: host.profile.node.clone(), is_clone: true, token: None };
    // The leader rejects it, and reports it in `mesolith status`.
    let _ = client::change(&host.dir(), &request).await;
    bail!(
        "{} is a copy of node '{}', which ran on another machine at {}. To add this machine as a new node, run `mesolith leave` \
         and join; if the original is gone for good, run `mesolith join --replace`",
        host.work_dir.display(),
        host.profile.node.name,
        host.local_ip()
    )
}

/// Has the leader record the change. A master that stays one needs none, because it may be needed to elect one.
async fn send(host: &Host, wanted: &Host, token: Option<&JoinToken>) -> anyhow::Result<()> {
    let token = token.map(|it| (it.id.clone(), it.secret.clone()));
    let request = Change { node: wanted.profile.node.clone(), is_clone: false, token };
    let stays_master = (host.profile.node.role, request.node.role) == (Role::Master, Role::Master);
    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        match client::change(&host.dir(), &request).await {
            Err(ClientError::Unavailable(_)) if stays_master => return Ok(()),
            Err(ClientError::Unavailable(_)) if Instant::now() < deadline => {
                sleep(RETRY_INTERVAL).await;
            }
            Err(ClientError::Unavailable(cause)) => {
                bail!(
                    "no leading master responds ({cause}); if their addresses have changed, pass --masters"
                )
            }
            result => return Ok(result?),
        }
    }
}

fn store(before: &Host, after: &Host) -> anyhow::Result<()> {
    let (dir, node) = (after.dir(), &after.profile.node);
    after.save()?;
    if node.role == Role::Master {
        let moved =
            |it: String| if it == before.master_address() { after.master_address() } else { it };
        let mut masters: Vec<_> = dir.masters()?.into_iter().map(moved).collect();
        masters.sort_unstable();
        masters.dedup();
        dir.set_masters(&masters)?;
        dir.renew_locally(pki::now())?;
    } else {
        dir.forget_authority()?;
    }
    if !node.matches(&before.profile.node) {
        say(&format!("node '{}' is now at {}, with the role {}", node.name, node.ip, node.role));
    }
    Ok(())
}

/// Deletes a replica that the quorum has continued without, unless its master still runs. It leaves any other journal.
pub(super) fn clear_demoted_journal(host: &Host) -> anyhow::Result<()> {
    let journal = host.work_dir.join(Daemon::Master.name());
    if !journal.join(DEMOTED).exists() || Daemon::Master.is_running(host) {
        return Ok(());
    }
    agent_sys::remove::clear(&journal)
        .with_context(|| format!("cannot empty {}", journal.display()))
}

fn adjust_units(before: &Host, after: &Host) -> anyhow::Result<()> {
    if (before.profile.node.role, after.profile.node.role) == (Role::Master, Role::Agent) {
        units::remove([Daemon::Master])?;
    }
    if (before.local_ip(), before.profile.node.ip) != (after.local_ip(), after.profile.node.ip) {
        units::restart(Daemon::of(before).filter(|it| Daemon::of(after).any(|kept| kept == *it)))?;
    } else if before.profile.node.role != after.profile.node.role {
        // The leader records an agent's `@role` when it registers.
        units::restart(Daemon::of(before).filter(|it| *it == Daemon::Agent))?;
    }
    Ok(())
}

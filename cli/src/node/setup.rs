//! The flags that describe a node, and the checks that precede any change of the host.

use std::fs::{self, DirBuilder};
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::Args;
use nix::sys::stat::{Mode as Permissions, umask};
use pki::{Profile, Role, Subject};
use platform_state::nodes::{ALT_NAMES_MAX, check_name};

use super::daemons::Daemon;
use super::host::{Host, WORK_DIR};
use super::start::Mode;
use super::units;
use crate::say::say;

const MASTER_PORT: u16 = 5050;
const AGENT_PORT: u16 = 5051;
/// A documentation address (RFC 5737), which only a default route leads to.
const DEFAULT_ROUTE: &str = "203.0.113.1:9";
/// The names under which a master's own host reaches it.
const LOCAL_NAMES: [&str; 2] = ["localhost", "127.0.0.1"];

/// The flag of the commands that create a join token.
#[derive(Debug, Args)]
pub(crate) struct RoleFlag {
    /// What the hosts run: an agent, or a master and an agent
    #[arg(long, default_value = "agent", value_parser = ["agent", "master"])]
    role: String,
}

impl RoleFlag {
    pub(crate) fn get(&self) -> Role {
        if self.role == "master" { Role::Master } else { Role::Agent }
    }
}

/// How to set up this host.
#[derive(Debug, Args)]
pub(crate) struct HostFlags {
    /// Run the daemons in this terminal until Ctrl-C, instead of installing systemd units
    #[arg(long)]
    foreground: bool,

    /// Only create the keys and certificates, for daemons that you start with --node-dir
    #[arg(long, conflicts_with = "foreground")]
    no_start: bool,

    /// The address at which the other hosts reach this one. Default: that of the route to a master, or of the default
    /// route; the daemons then listen on all addresses
    #[arg(long, value_name = "IP")]
    ip: Option<IpAddr>,

    /// The node's name, which is its agent's hostname. Default: the host's name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,

    /// A further DNS name or IP address for the certificate, such as a load balancer's. Can be repeated
    #[arg(long = "alt-name", value_name = "NAME")]
    alt_names: Vec<String>,

    /// The directory for all of this host's state
    #[arg(long, value_name = "PATH", default_value = WORK_DIR)]
    work_dir: PathBuf,

    /// The master's port. Its DNS server uses the third port after it. Default: that of the other masters, or 5050
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..65_533))]
    port: Option<u16>,

    /// The agent's port. Default: 5051
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    agent_port: Option<u16>,

    /// On a master's host, run no agent
    #[arg(long, conflicts_with_all = ["agent_port", "agent_flags"])]
    no_agent: bool,

    /// A flag of `mesolith master`, such as --master-flag=--offer-timeout=1mins. Can be repeated
    #[arg(long = "master-flag", value_name = "FLAG", allow_hyphen_values = true)]
    master_flags: Vec<String>,

    /// A flag of `mesolith agent`, such as --agent-flag=--attributes=rack:a. Can be repeated
    #[arg(long = "agent-flag", value_name = "FLAG", allow_hyphen_values = true)]
    agent_flags: Vec<String>,
}

impl HostFlags {
    /// Returns how to start the daemons, if this host can.
    pub(crate) fn mode(&self) -> anyhow::Result<Mode> {
        if self.no_start {
            return Ok(Mode::None);
        }
        ensure!(
            nix::unistd::geteuid().is_root(),
            "isolating containers requires root; use sudo, or try `mesolith local`"
        );
        if self.foreground {
            return Ok(Mode::Foreground);
        }
        ensure!(units::is_available(), "this host does not run systemd; pass --foreground");
        Ok(Mode::Systemd)
    }

    /// Returns the node of the work directory, if there is one. Only the daemons' flags can change.
    pub(crate) fn existing(&self) -> anyhow::Result<Option<Host>> {
        let Some(host) = Host::find(&self.work_dir)? else { return Ok(None) };
        let (profile, node) = (&host.profile, &host.profile.node);
        let differences = [
            ("--ip", self.ip.is_some_and(|it| it != node.ip)),
            ("--name", self.name.as_ref().is_some_and(|it| **it != *node.name)),
            (
                "--alt-name",
                self.alt_names.iter().any(|it| !node.alt_names.contains(&it.as_str().into())),
            ),
            ("--port", self.port.is_some_and(|it| it != profile.port)),
            ("--agent-port", self.agent_port.is_some_and(|it| Some(it) != profile.agent_port)),
            ("--no-agent", self.no_agent && profile.agent_port.is_some()),
        ];
        if let Some((flag, _)) = differences.into_iter().find(|(_, differs)| *differs) {
            bail!(
                "this host is node '{}' at {}, and {flag} cannot change; omit it, or remove the node, delete {} and join again",
                node.name,
                node.ip,
                host.work_dir.display()
            );
        }
        Ok(Some(host))
    }

    /// Stores the daemons' flags of an existing node, if others are given.
    pub(crate) fn update(&self, host: &mut Host) -> anyhow::Result<()> {
        let before = host.profile.clone();
        if !self.master_flags.is_empty() {
            host.profile.master_flags.clone_from(&self.master_flags);
        }
        if !self.agent_flags.is_empty() {
            host.profile.agent_flags.clone_from(&self.agent_flags);
        }
        if host.profile != before {
            Daemon::check_flags(host)?;
            host.save()?;
            say("stored the new flags; they apply when the daemons next start");
        }
        Ok(())
    }

    /// Describes a new node, and checks that it can start. `master` is the address of one that it joins.
    pub(crate) fn plan(&self, role: Role, master: Option<&str>) -> anyhow::Result<Host> {
        ensure!(role == Role::Master || !self.no_agent, "--no-agent requires a token for masters");
        ensure!(
            role == Role::Master || self.master_flags.is_empty(),
            "--master-flag requires a token for masters"
        );
        let hostname =
            || nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        let name = self.name.clone().unwrap_or_else(hostname);
        let local = LOCAL_NAMES.into_iter().filter(|_| role == Role::Master);
        let alt_names: Vec<Arc<str>> =
            self.alt_names.iter().map(String::as_str).chain(local).map(Into::into).collect();
        ensure!(
            alt_names.len() <= ALT_NAMES_MAX,
            "--alt-name can be given {} times",
            ALT_NAMES_MAX - LOCAL_NAMES.len()
        );
        check_name(&name).map_err(|cause| anyhow::anyhow!("{cause}; set --name"))?;
        alt_names
            .iter()
            .try_for_each(|it| check_name(it))
            .map_err(|cause| anyhow::anyhow!("--alt-name: {cause}"))?;
        let ip = self.ip.unwrap_or_else(|| own_address(master));
        ensure!(
            !ip.is_unspecified() && !ip.is_multicast(),
            "--ip must be an address of this host, not {ip}"
        );
        let profile = Profile {
            node: Subject { name: name.into(), role, ip, alt_names },
            is_founder: master.is_none(),
            binds_ip: self.ip.is_some(),
            port: self
                .port
                .or(master.and_then(protocol::address::split).map(|it| it.1))
                .unwrap_or(MASTER_PORT),
            agent_port: (!self.no_agent).then(|| self.agent_port.unwrap_or(AGENT_PORT)),
            master_flags: self.master_flags.clone(),
            agent_flags: self.agent_flags.clone(),
            is_announced: false,
        };
        let host = Host {
            work_dir: std::path::absolute(&self.work_dir).context("invalid --work-dir")?,
            profile,
        };
        if !self.no_start {
            check_unused(&host)?;
            Daemon::check_flags(&host)?;
        }
        Ok(host)
    }
}

/// Checks that no other cluster's daemons use the ports or the directory.
fn check_unused(host: &Host) -> anyhow::Result<()> {
    for daemon in Daemon::of(host) {
        let (address, dir) = (daemon.listen_address(host), host.work_dir.join(daemon.name()));
        let flag = if daemon == Daemon::Master { "--port" } else { "--agent-port" };
        if let Err(error) = TcpListener::bind(address) {
            bail!(
                "cannot listen on {address}: {error}; check --ip, and stop what uses the port or set {flag}"
            );
        }
        ensure!(
            !fs::read_dir(&dir).is_ok_and(|mut entries| entries.next().is_some()),
            "{} holds the state of another {}; choose another --work-dir, or pass --no-start to keep it",
            dir.display(),
            daemon.name()
        );
    }
    Ok(())
}

/// Creates the work directory and the node's key. Tasks of other users must be able to reach their sandboxes.
pub(crate) fn create(host: &Host) -> anyhow::Result<()> {
    umask(Permissions::S_IWGRP | Permissions::S_IWOTH);
    let created = DirBuilder::new().recursive(true).mode(0o755).create(&host.work_dir);
    created.with_context(|| format!("cannot create {}", host.work_dir.display()))?;
    Ok(host.dir().create()?)
}

fn own_address(master: Option<&str>) -> IpAddr {
    let routed = |peer: &str| {
        let socket =
            UdpSocket::bind(if peer.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" }).ok()?;
        // Connecting a datagram socket only selects the route and sends nothing.
        socket.connect(peer).ok()?;
        socket.local_addr().ok().map(|address| address.ip())
    };
    let any_interface = || {
        let addresses = nix::ifaddrs::getifaddrs()
            .ok()?
            .filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
        addresses.filter(|ip| !ip.is_loopback() && !ip.is_link_local()).map(IpAddr::from).next()
    };
    routed(master.unwrap_or(DEFAULT_ROUTE)).or_else(any_interface).unwrap_or_else(|| {
        say("this host has no network address, so no other host can join");
        Ipv4Addr::LOCALHOST.into()
    })
}

//! The flags that describe a node, and the checks that precede any change of the host.

use std::fs::{self, DirBuilder};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::Args;
use cli_client::say::say;
use nix::sys::stat::{Mode as Permissions, umask};
use pki::{JoinToken, Profile, Role, Subject};
use platform_state::nodes::{ALT_NAMES_MAX, check_name};

use super::daemons::Daemon;
use super::host::{Host, WORK_DIR};
use super::start::Mode;
use super::{change, machine, units};

const MASTER_PORT: u16 = 5050;
const AGENT_PORT: u16 = 5051;
/// The names under which a master's own host reaches it.
const LOCAL_NAMES: [&str; 2] = ["localhost", "127.0.0.1"];

/// How to set up this host.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "one per flag")]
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

    /// The address at which the other hosts reach this one through 1:1 NAT. --ip is then the host's own
    #[arg(long, value_name = "IP")]
    advertise_ip: Option<IpAddr>,

    /// The node's name, which is its agent's hostname. Default: the host's name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,

    /// A further DNS name or IP address for the certificate, such as a load balancer's. Can be repeated
    #[arg(long = "alt-name", value_name = "NAME")]
    alt_names: Vec<String>,

    /// On an existing node, take an --alt-name out of the certificate. Can be repeated
    #[arg(long = "remove-alt-name", value_name = "NAME")]
    removed_names: Vec<String>,

    /// On an existing node, the masters' new addresses, after all of them have changed
    #[arg(long, value_name = "HOST[:PORT],...", value_delimiter = ',')]
    masters: Vec<String>,

    /// On a copy of a node's disk, take the place of the original machine, which must never start again
    #[arg(long)]
    replace: bool,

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

/// Omits empty values, which only replace the earlier flags of a daemon.
fn stored_flags(given: &[String]) -> Vec<String> {
    given.iter().filter(|it| !it.is_empty()).cloned().collect()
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

    /// Returns the node of the work directory, if there is one.
    pub(crate) fn existing(&self) -> anyhow::Result<Option<Host>> {
        let Some(host) = Host::find(&self.work_dir)? else { return Ok(None) };
        let profile = &host.profile;
        let differences = [
            ("--name", self.name.as_ref().is_some_and(|it| **it != *profile.node.name)),
            ("--port", self.port.is_some_and(|it| it != profile.port)),
            (
                "--agent-port",
                self.agent_port.zip(profile.agent_port).is_some_and(|(new, old)| new != old),
            ),
            ("--no-agent", self.no_agent && profile.agent_port.is_some()),
        ];
        if let Some((flag, _)) = differences.into_iter().find(|(_, differs)| *differs) {
            bail!(
                "this host is node '{}', and {flag} cannot change; omit it, or drain the node, run `mesolith leave` and join again",
                profile.node.name
            );
        }
        if !self.masters.is_empty() {
            let with_port = |it: &String| match protocol::address::split(it) {
                Some(_) => it.clone(),
                None => protocol::address::join(it, profile.port),
            };
            host.dir().set_masters(&self.masters.iter().map(with_port).collect::<Vec<_>>())?;
        }
        Ok(Some(host))
    }

    /// Applies these flags and a `role` to an existing node. `token` authorizes what its key does not.
    pub(crate) async fn update(
        &self,
        host: &Host,
        role: Role,
        token: Option<&JoinToken>,
    ) -> anyhow::Result<Host> {
        let mut wanted = host.clone();
        if self.ip.is_some() || self.advertise_ip.is_some() {
            wanted.profile.binds_ip |= self.ip.is_some_and(|it| it != host.local_ip());
            wanted.set_addresses(self.ip.unwrap_or(host.local_ip()), self.advertise_ip);
        }
        let profile = &mut wanted.profile;
        let local = LOCAL_NAMES.into_iter().filter(|_| role == Role::Master);
        for name in self.alt_names.iter().map(String::as_str).chain(local) {
            if profile.node.alt_names.iter().all(|it| **it != *name) {
                profile.node.alt_names.push(name.into());
            }
        }
        let is_demoted = (profile.node.role, role) == (Role::Master, Role::Agent);
        profile.node.alt_names.retain(|name| {
            !(self.removed_names.iter().any(|it| **it == **name)
                || (is_demoted && LOCAL_NAMES.contains(&&**name)))
        });
        check_names(&profile.node.alt_names)?;
        profile.node.role = role;
        profile.is_founder &= role == Role::Master;
        profile.agent_port =
            profile.agent_port.or(self.agent_port).or(is_demoted.then_some(AGENT_PORT));
        if !self.master_flags.is_empty() {
            profile.master_flags = stored_flags(&self.master_flags);
        }
        if !self.agent_flags.is_empty() {
            profile.agent_flags = stored_flags(&self.agent_flags);
        }
        if (&profile.master_flags, &profile.agent_flags)
            != (&host.profile.master_flags, &host.profile.agent_flags)
        {
            Daemon::check_flags(&wanted)?;
            say("the new flags apply when the daemons next start");
        }
        if (host.profile.node.role, role) == (Role::Agent, Role::Master) {
            change::clear_demoted_journal(host)?;
            if !self.no_start {
                check_unused(&wanted, [Daemon::Master])?;
            }
        }
        change::apply(
            host,
            wanted,
            change::Request { token, replaces: self.replace, mode: self.mode()? },
        )
        .await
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
        check_names(&alt_names)?;
        check_name(&name).map_err(|cause| anyhow::anyhow!("{cause}; set --name"))?;
        let local = self.ip.or_else(|| machine::own_address(master)).unwrap_or_else(|| {
            match machine::ipv6_address() {
                Some(ip) => say(&format!(
                    "warning: this host has only IPv6, and the cluster network needs IPv4, so the node uses 127.0.0.1 and no other \
                     host can reach it. For a cluster whose services use the host network, pass --ip {ip}"
                )),
                None => say("this host has no network address, so no other host can join"),
            }
            Ipv4Addr::LOCALHOST.into()
        });
        let ip = self.advertise_ip.unwrap_or(local);
        ensure!(
            !ip.is_unspecified() && !ip.is_multicast(),
            "--ip must be an address of this host, not {ip}"
        );
        let profile = Profile {
            node: Subject { name: name.into(), role, ip, alt_names },
            is_founder: master.is_none(),
            binds_ip: self.ip.is_some(),
            local_ip: Some(local).filter(|it| *it != ip),
            machine: machine::identify(local),
            port: self
                .port
                .or(master.and_then(protocol::address::split).map(|it| it.1))
                .unwrap_or(MASTER_PORT),
            agent_port: (!self.no_agent).then(|| self.agent_port.unwrap_or(AGENT_PORT)),
            master_flags: stored_flags(&self.master_flags),
            agent_flags: stored_flags(&self.agent_flags),
            finds_gpus: true,
            is_announced: false,
        };
        let host = Host {
            work_dir: std::path::absolute(&self.work_dir).context("invalid --work-dir")?,
            profile,
        };
        if !self.no_start {
            check_unused(&host, Daemon::of(&host))?;
            Daemon::check_flags(&host)?;
        }
        Ok(host)
    }
}

fn check_names(names: &[Arc<str>]) -> anyhow::Result<()> {
    ensure!(
        names.len() <= ALT_NAMES_MAX,
        "--alt-name can be given {} times",
        ALT_NAMES_MAX - LOCAL_NAMES.len()
    );
    names
        .iter()
        .try_for_each(|it| check_name(it))
        .map_err(|cause| anyhow::anyhow!("--alt-name: {cause}"))
}

/// Checks that no other cluster's daemons use the ports or the directory.
fn check_unused(host: &Host, daemons: impl IntoIterator<Item = Daemon>) -> anyhow::Result<()> {
    for daemon in daemons {
        let (address, dir) = (daemon.listen_address(host), host.work_dir.join(daemon.name()));
        let flag = if daemon == Daemon::Master { "--port" } else { "--agent-port" };
        if let Err(error) = TcpListener::bind(address) {
            bail!(
                "cannot listen on {address}: {error}; check --ip, which behind NAT is not the --advertise-ip, \
                 and stop what uses the port or set {flag}"
            );
        }
        ensure!(
            !has_state(&dir, 1),
            "{} holds the state of another {}; choose another --work-dir, or pass --no-start to keep it",
            dir.display(),
            daemon.name()
        );
    }
    Ok(())
}

/// Returns whether a directory has more than empty disks, which may be mounted up to `depth` levels below it.
fn has_state(dir: &Path, depth: u8) -> bool {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|it| it.file_name() != "lost+found").any(|entry| {
        let path = entry.path();
        depth == 0 || !path.is_dir() || has_state(&path, depth - 1)
    })
}

/// Creates the work directory and the node's key. Tasks of other users must be able to reach their sandboxes.
pub(crate) fn create(host: &Host) -> anyhow::Result<()> {
    umask(Permissions::S_IWGRP | Permissions::S_IWOTH);
    let created = DirBuilder::new().recursive(true).mode(0o755).create(&host.work_dir);
    created.with_context(|| format!("cannot create {}", host.work_dir.display()))?;
    Ok(host.dir().create()?)
}

//! The command lines of a node's master and agent. They are derived at each start, so an upgrade can add defaults.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::{self, DirBuilder};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use pki::Role;

use super::host::Host;

/// The directory, beside the journal, with the master's hourly backups.
pub(super) const LOCAL_BACKUPS: &str = "master-backups";
/// The distance from a master's port to that of its DNS server.
const DNS_PORT_OFFSET: u16 = 3;
const ISOLATION: &str = "cgroups/all,filesystem/linux,namespaces/pid,namespaces/ipc,volume/secret";
/// Where the agent's runtime directory, which holds secrets, may be: the first that is a tmpfs.
const MEMORY_DIRS: [&str; 2] = ["/run", "/dev/shm"];
/// Variables that configure the caller's client commands, or another cluster.
const FOREIGN_PREFIXES: [&str; 4] =
    ["MESOS_", "LIBPROCESS_", "MESOLITH_MASTER", "MESOLITH_CREDENTIAL="];

/// One of a node's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Daemon {
    Master,
    Agent,
}

type Flag = (&'static str, OsString);

fn flag(name: &'static str, value: impl Display) -> Flag {
    (name, value.to_string().into())
}

impl Daemon {
    /// Lists the daemons that a host runs.
    pub(crate) fn of(host: &Host) -> impl Iterator<Item = Self> + use<> {
        let master = (host.profile.node.role == Role::Master).then_some(Self::Master);
        master.into_iter().chain(host.profile.agent_port.map(|_| Self::Agent))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Agent => "agent",
        }
    }

    pub(crate) fn listen_address(self, host: &Host) -> SocketAddr {
        let profile = &host.profile;
        let ip = match host.local_ip() {
            ip if profile.binds_ip => ip,
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        SocketAddr::new(
            ip,
            profile.agent_port.filter(|_| self == Self::Agent).unwrap_or(profile.port),
        )
    }

    /// Returns whether a process listens on the daemon's port.
    pub(super) fn is_running(self, host: &Host) -> bool {
        std::net::TcpListener::bind(self.listen_address(host))
            .is_err_and(|it| it.kind() == std::io::ErrorKind::AddrInUse)
    }

    /// Prepares what the daemon needs, and returns its command.
    pub(crate) fn command(self, host: &Host) -> anyhow::Result<Command> {
        let (dir, mut flags) = (host.dir(), self.defaults(host));
        flags.push(("node-dir", dir.path().into()));
        if self == Self::Master {
            // A first master that has lost its journal must not form a second quorum beside the others.
            let joins = !host.profile.is_founder || dir.masters()?.len() > 1;
            let journal = host.work_dir.join(self.name());
            ensure!(
                joins
                    || !host.profile.is_announced
                    || fs::read_dir(&journal).is_ok_and(|mut it| it.next().is_some()),
                "the only master's journal is missing from {}; restore a backup there, such as the newest in {}, \
                 or run `mesolith leave --force` before you create a new cluster",
                journal.display(),
                host.work_dir.join(LOCAL_BACKUPS).display()
            );
            flags.push(flag("join", joins));
        } else {
            flags.extend([
                flag("master", dir.masters()?.join(",")),
                ("runtime-dir", runtime_dir(host)?.into()),
                ("jwt-secret-key", dir.executor_key_file().into()),
                flag("authenticate-http-executors", true),
            ]);
        }
        self.build(host, flags)
    }

    /// Validates the flags that the caller has added.
    pub(crate) fn check_flags(host: &Host) -> anyhow::Result<()> {
        for daemon in Self::of(host).filter(|it| !it.own_flags(host).is_empty()) {
            let mut flags = daemon.defaults(host);
            flags.extend((daemon == Self::Agent).then(|| flag("master", "localhost:5050")));
            // In place of `--node-dir`, whose files do not exist yet.
            flags.push(flag("allow-unauthenticated", true));
            let output = daemon.build(host, flags)?.arg("--check").output()?;
            let cause = String::from_utf8_lossy(&output.stderr);
            let cause = cause
                .split("\n\n")
                .next()
                .unwrap_or_default()
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ");
            ensure!(output.status.success(), "invalid --{}-flag: {cause}", daemon.name());
        }
        Ok(())
    }

    fn own_flags(self, host: &Host) -> &[String] {
        match self {
            Self::Master => &host.profile.master_flags,
            Self::Agent => &host.profile.agent_flags,
        }
    }

    /// Returns the flags that need none of the node's files.
    fn defaults(self, host: &Host) -> Vec<Flag> {
        let (profile, address) = (&host.profile, self.listen_address(host));
        let dns_port = profile.port.saturating_add(DNS_PORT_OFFSET);
        let mut flags = vec![
            ("work-dir", host.work_dir.join(self.name()).into()),
            flag("ip", address.ip()),
            flag("port", address.port()),
            flag("advertise-ip", profile.node.ip),
        ];
        match self {
            Self::Master => {
                flags.extend([flag("hostname-lookup", false), flag("dns-port", dns_port)]);
                flags.push(("journal-backup-dir", host.work_dir.join(LOCAL_BACKUPS).into()));
            }
            Self::Agent => flags.extend([
                flag("hostname", &profile.node.name),
                flag("containerizers", "docker,mesos"),
                flag("isolation", isolation(profile.finds_gpus, Path::new(agent::GPU_INFO))),
                flag("protect-reservations", true),
                flag("resource-estimator", "idle"),
                flag("qos-controller", "idle"),
                flag("oversubscribed-resources-interval", "5secs"),
                flag("cluster-dns", dns_port),
            ]),
        }
        flags
    }

    /// Builds the command. The caller's flags and `MESOLITH_*` variables replace the defaults of the same name.
    fn build(self, host: &Host, flags: Vec<Flag>) -> anyhow::Result<Command> {
        let mut command = Command::new(installed_executable()?);
        command.arg(self.name()).stdin(Stdio::null());
        let is_foreign = |name: &str| {
            let assignment = format!("{name}=");
            FOREIGN_PREFIXES.iter().any(|it| assignment.starts_with(it))
                && !name.starts_with("MESOS_NATIVE_")
        };
        for (name, _) in std::env::vars_os().filter(|(name, _)| is_foreign(&name.to_string_lossy()))
        {
            command.env_remove(name);
        }
        let own = self.own_flags(host);
        for (name, value) in flags {
            let variable = format!("MESOLITH_{}", name.replace('-', "_").to_uppercase());
            let is_own = |it: &String| {
                it.split('=').next().is_some_and(|it| it.replace('_', "-") == format!("--{name}"))
            };
            if !own.iter().any(is_own)
                && (is_foreign(&variable) || std::env::var_os(&variable).is_none())
            {
                let mut word = OsString::from(format!("--{name}="));
                word.push(value);
                command.arg(word);
            }
        }
        command.args(own);
        Ok(command)
    }
}

/// Returns the agent's isolators. The NVIDIA driver lists its GPUs in `gpus`, even before they have device nodes.
fn isolation(finds_gpus: bool, gpus: &Path) -> String {
    let has_gpus = finds_gpus && fs::read_dir(gpus).is_ok_and(|mut all| all.next().is_some());
    format!("{ISOLATION}{}", if has_gpus { ",gpu/nvidia" } else { "" })
}

/// Returns the path of this executable, even if an upgrade has replaced the file.
fn installed_executable() -> anyhow::Result<PathBuf> {
    let path = std::env::current_exe().context("cannot find this executable")?;
    let replaced = path.to_str().and_then(|text| text.strip_suffix(" (deleted)"));
    Ok(replaced.filter(|_| !path.exists()).map_or_else(|| path.clone(), PathBuf::from))
}

/// Creates the agent's runtime directory in memory, and links to it from the work directory.
pub(crate) fn runtime_dir(host: &Host) -> anyhow::Result<PathBuf> {
    let is_tmpfs = |path: &&str| statfs(*path).is_ok_and(|it| it.filesystem_type() == TMPFS_MAGIC);
    let memory = MEMORY_DIRS.into_iter().find(is_tmpfs);
    let memory =
        memory.context("cannot keep secrets off the disk: neither /run nor /dev/shm is a tmpfs")?;
    let name = pki::fingerprint(host.dir().key()?.as_bytes());
    let path = Path::new(memory).join(format!("mesolith-{}", &name[..12]));
    let failed = || format!("cannot create {}", path.display());
    DirBuilder::new().recursive(true).mode(0o755).create(&path).with_context(failed)?;
    let found = fs::symlink_metadata(&path).with_context(failed)?;
    let is_own = found.is_dir() && found.uid() == nix::unistd::geteuid().as_raw();
    ensure!(is_own, "{} belongs to another user; delete it", path.display());
    let link = host.work_dir.join("run");
    if fs::read_link(&link).is_ok_and(|target| target != path) {
        fs::remove_file(&link)?;
    }
    // The link is only for people, and usually exists.
    let _ = symlink(&path, link);
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_isolates_the_gpus_that_the_driver_lists() {
        let driver = tempfile::tempdir().expect("a temporary directory");
        let gpus = driver.path().join("gpus");
        assert_eq!(isolation(true, &gpus), ISOLATION);
        fs::create_dir(&gpus).expect("created");
        assert_eq!(isolation(true, &gpus), ISOLATION);
        fs::create_dir(gpus.join("0000:07:00.0")).expect("created");
        assert_eq!(isolation(true, &gpus), format!("{ISOLATION},gpu/nvidia"));
        assert_eq!(isolation(false, &gpus), ISOLATION);
    }
}

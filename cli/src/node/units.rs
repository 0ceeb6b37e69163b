//! Installs, starts and removes a node's systemd units.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use super::daemons::Daemon;
use super::host::Host;

const UNIT_DIR: &str = "/etc/systemd/system";
const PACKAGE_UNIT_DIRS: [&str; 2] = ["/usr/lib/systemd/system", "/lib/systemd/system"];
/// Stops the containers at shutdown. The package has it too.
const CONTAINERS: &str = "mesolith-containers.service";

/// Returns whether systemd manages this host.
pub(super) fn is_available() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

pub(super) fn name(daemon: Daemon) -> String {
    format!("mesolith-{}.service", daemon.name())
}

/// Writes the units that differ, and starts those that are stopped.
pub(super) fn install(host: &Host) -> anyhow::Result<()> {
    let executable = quote(&std::env::current_exe().context("cannot find this executable")?)?;
    let work_dir = quote(&host.work_dir)?;
    let mut units = Vec::new();
    for daemon in Daemon::of(host) {
        let template = match daemon {
            Daemon::Master => include_str!("units/master.service"),
            Daemon::Agent => include_str!("units/agent.service"),
        };
        units.push((
            name(daemon),
            template.replace("@WORK_DIR@", &work_dir).replace("@EXECUTABLE@", &executable),
        ));
    }
    let names: Vec<String> = units.iter().map(|(name, _)| name.clone()).collect();
    if host.profile.agent_port.is_some()
        && !PACKAGE_UNIT_DIRS.iter().any(|it| Path::new(it).join(CONTAINERS).exists())
    {
        let text = include_str!("../../package/mesolith-containers.service");
        let text = text.replace(
            "exec mesolith agent stop-containers; fi'",
            &format!("exec \"$$0\" agent stop-containers; fi' {executable}"),
        );
        units.push((CONTAINERS.to_owned(), text));
    }
    let mut is_changed = false;
    for (name, text) in units {
        let path = Path::new(UNIT_DIR).join(name);
        if !fs::read_to_string(&path).is_ok_and(|current| current == text) {
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
            is_changed = true;
        }
    }
    if is_changed {
        systemctl(&["daemon-reload"], &[])?;
    }
    systemctl(&["enable", "--now", "--quiet"], &names).map(drop)
}

/// Restarts the units of daemons, one after the other.
pub(super) fn restart(daemons: impl IntoIterator<Item = Daemon>) -> anyhow::Result<()> {
    let mut installed =
        daemons.into_iter().map(name).filter(|it| Path::new(UNIT_DIR).join(it).exists());
    installed.try_for_each(|it| systemctl(&["restart"], &[it]).map(drop))
}

/// Returns whether a daemon runs another executable than this process.
pub(super) fn is_outdated(daemon: Daemon) -> bool {
    let pid =
        systemctl(&["show", "--property=MainPID", "--value"], &[name(daemon)]).unwrap_or_default();
    let hash = |process: &str| {
        fs::read(format!("/proc/{process}/exe")).ok().map(|it| pki::fingerprint(&it))
    };
    hash(pid.trim()) != hash("self")
}

/// Stops daemons, and deletes their units.
pub(super) fn remove(daemons: impl IntoIterator<Item = Daemon>) -> anyhow::Result<()> {
    let with_containers =
        |it: Daemon| [Some(name(it)), (it == Daemon::Agent).then(|| CONTAINERS.to_owned())];
    for unit in daemons.into_iter().flat_map(with_containers).flatten() {
        let path = Path::new(UNIT_DIR).join(&unit);
        if path.exists() {
            systemctl(&["disable", "--now", "--quiet"], &[unit])?;
            fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
        }
    }
    systemctl(&["daemon-reload"], &[]).map(drop)
}

/// Returns whether the units of this machine belong to a host's work directory.
pub(super) fn are_installed(host: &Host) -> bool {
    let is_own = |text: String| quote(&host.work_dir).is_ok_and(|it| text.contains(&it));
    is_available()
        && Daemon::of(host)
            .any(|it| fs::read_to_string(Path::new(UNIT_DIR).join(name(it))).is_ok_and(is_own))
}

/// Fails if a daemon has exited.
pub(super) fn check_running(host: &Host) -> anyhow::Result<()> {
    for unit in Daemon::of(host).map(name) {
        let is_active = systemctl(&["is-active", "--quiet"], std::slice::from_ref(&unit)).is_ok();
        ensure!(is_active, "{unit} has exited; see `journalctl -u {unit}`");
    }
    Ok(())
}

fn systemctl(arguments: &[&str], units: &[String]) -> anyhow::Result<String> {
    let output = Command::new("systemctl")
        .args(arguments)
        .args(units)
        .output()
        .context("cannot run systemctl")?;
    let cause = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "`systemctl {}` failed: {}",
        arguments.join(" "),
        cause.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Quotes a path as one word of a unit's command line.
fn quote(path: &Path) -> anyhow::Result<String> {
    let is_plain =
        |text: &&str| !text.contains(|it: char| it.is_control() || "\"\\$%".contains(it));
    let text = path.to_str().filter(is_plain);
    let shown = path.display();
    Ok(format!(
        "\"{}\"",
        text.with_context(|| format!("a systemd unit cannot name {shown}; choose a plain path"))?
    ))
}

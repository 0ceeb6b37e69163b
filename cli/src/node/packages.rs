//! Installs the distribution's packages that an agent needs for the cluster network, image pulls and backups.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};
use cli_client::say::{chain, say};

/// The PATH of systemd units.
const PROGRAM_DIRS: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
const CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/cert.pem", "/etc/ssl/ca-bundle.pem"];
/// A new host often runs its first upgrades, which hold the lock.
const APT_FLAGS: [&str; 4] = ["-qq", "-y", "--no-install-recommends", "-oDPkg::Lock::Timeout=120"];

/// Installs the missing packages. A host can do without public CAs, if it uses only pushed images.
pub(crate) fn install_missing() -> anyhow::Result<()> {
    if !has_program("nft") {
        install("nftables").context(
            "cannot install nftables, which the cluster network needs; install it, and run this again",
        )?;
    }
    // A cluster can do without, and an agent reports it if its cluster cannot.
    if let Err(error) = provide_wireguard(true) {
        say(&format!(
            "warning: cannot install WireGuard, which encrypts the cluster network: {}",
            chain(&error)
        ));
    }
    if !CA_BUNDLES.iter().any(|it| Path::new(it).exists())
        && let Err(error) = install("ca-certificates")
    {
        let cause = chain(&error);
        say(&format!("warning: cannot install ca-certificates, which image pulls need: {cause}"));
    }
    Ok(())
}

/// Fails unless the host has what encrypted tunnels need, or `may_install` it.
pub(crate) fn provide_wireguard(may_install: bool) -> anyhow::Result<()> {
    let provide = |program: &str, package: &str| {
        if network::kernel::find_tool(program).is_some() {
            return Ok(());
        }
        ensure!(may_install, "the package {package} is missing");
        install(package).with_context(|| format!("cannot install {package}"))
    };
    provide("wg", "wireguard-tools")?;
    if network::kernel::has_wireguard() == Some(false) {
        provide("wireguard-go", "wireguard-go")?;
    }
    Ok(())
}

/// Fails unless the host has what backups and moves need. Only daemons that run as `units` have their packages installed.
pub(crate) fn provide_for_backups(units: bool) -> anyhow::Result<()> {
    // Daemons in the foreground inherit the caller's PATH.
    let inherited = std::env::var_os("PATH").filter(|_| !units).unwrap_or_default();
    let is_inherited = |name: &str| {
        std::env::split_paths(&inherited).any(|dir| dir.is_absolute() && dir.join(name).exists())
    };
    for program in
        ["restic", "rsync"].into_iter().filter(|it| !has_program(it) && !is_inherited(it))
    {
        let failed = || {
            format!("backups and moves of volumes need {program}; install it, and run this again")
        };
        ensure!(units, failed());
        install(program).with_context(failed)?;
    }
    Ok(())
}

fn has_program(name: &str) -> bool {
    PROGRAM_DIRS.iter().any(|it| Path::new(it).join(name).exists())
}

fn install(package: &str) -> anyhow::Result<()> {
    say(&format!("installing {package}"));
    if has_program("apt-get") {
        // One broken package source fails the update, but need not fail the installation.
        let _ = run(Command::new("apt-get").args(["-qq", "update"]));
        let mut apt = Command::new("apt-get");
        run(apt.env("DEBIAN_FRONTEND", "noninteractive").args(APT_FLAGS).args(["install", package]))
    } else if has_program("dnf") {
        run(Command::new("dnf").args(["-q", "-y", "install", package]))
    } else {
        bail!("this host has neither apt-get nor dnf")
    }
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.env("PATH", PROGRAM_DIRS.join(":")).stdin(Stdio::null()).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{}",
        errors.lines().last().unwrap_or("the package manager failed")
    );
    Ok(())
}

//! Creates a `WireGuard` interface, and sets its keys and peers with `wg`.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use netlink_packet_route::link::{InfoKind, LinkAttribute};
use nix::sched::{CloneFlags, unshare};

use super::links::Links;
use super::tool;
use crate::model::{Host, WIREGUARD_PORT};

const KEY_FILE: &str = "wireguard.key";

fn wg() -> io::Result<Command> {
    tool::command("wg", "wireguard-tools")
}

/// Reads the host's key, which is created at the first call and never leaves the host.
fn private_key(directory: &Path) -> io::Result<String> {
    let path = directory.join(KEY_FILE);
    if let Some(key) = fs::read_to_string(&path).ok().filter(|it| is_key(it.trim())) {
        return Ok(key);
    }
    let key = tool::run(wg()?.arg("genkey"), "")?;
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(key.as_bytes())?;
    Ok(key)
}

pub(crate) fn public_key(directory: &Path) -> io::Result<String> {
    Ok(tool::run(wg()?.arg("pubkey"), &private_key(directory)?)?.trim().to_owned())
}

/// Returns whether a text is 32 bytes in canonical base64.
fn is_key(text: &str) -> bool {
    let is_digit = |it: &u8| it.is_ascii_alphanumeric() || b"+/".contains(it);
    matches!(text.as_bytes(), [digits @ .., last, b'=']
        if digits.len() == 42 && digits.iter().all(is_digit) && b"AEIMQUYcgkosw048".contains(last))
}

/// Tests in a temporary network namespace whether the kernel has `WireGuard`. Returns `None` without the privileges for that.
pub fn is_in_kernel() -> Option<bool> {
    let test = || {
        unshare(CloneFlags::CLONE_NEWNET).ok()?;
        Some(
            Links::of_host()
                .ok()?
                .ensure("wg0", InfoKind::Wireguard, LinkAttribute::Mtu(1420))
                .is_ok(),
        )
    };
    std::thread::Builder::new().spawn(test).ok()?.join().ok()?
}

/// Creates the interface in the kernel, or else with `wireguard-go`, which runs until the interface is deleted.
pub(super) fn create(links: &Links, name: &str, mtu: u32) -> io::Result<()> {
    let Err(error) = links.ensure(name, InfoKind::Wireguard, LinkAttribute::Mtu(mtu)) else {
        return Ok(());
    };
    let Some(program) = tool::find("wireguard-go") else {
        return Err(io::Error::other(format!(
            "the kernel lacks WireGuard ({error}); install the package wireguard-go"
        )));
    };
    let mut daemon = Command::new(program);
    daemon
        .arg(name)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let status = daemon.status()?;
    if status.success() {
        Ok(())
    } else {
        Err(io::Error::other(format!("wireguard-go failed: {status}")))
    }
}

/// Replaces the peers. Sessions with those that remain continue.
pub(super) fn configure(directory: &Path, name: &str, peers: &[Host]) -> io::Result<()> {
    let mut text = format!(
        "[Interface]\nListenPort={WIREGUARD_PORT}\nPrivateKey={}\n",
        private_key(directory)?.trim()
    );
    for Host { address, subnet, public_key, .. } in peers {
        if let Some(key) = public_key.as_deref().filter(|it| is_key(it)) {
            let _ = writeln!(
                text,
                "[Peer]\nPublicKey={key}\nEndpoint={address}:{WIREGUARD_PORT}\nAllowedIPs={subnet}"
            );
        }
    }
    tool::run(wg()?.args(["syncconf", name, "/dev/stdin"]), &text).map(drop)
}

//! Creates a `WireGuard` interface, and sets its keys and peers with `wg`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use netlink_packet_route::link::{InfoKind, LinkAttribute};
use nix::sched::{CloneFlags, unshare};

use super::links::{self, Links};
use super::{tool, veth};
use crate::model::{Host, WIREGUARD_PORT};

const KEY_FILE: &str = "wireguard.key";
const PREFIX: &str = "msl-wg";
/// Makes a handshake start without traffic, and keeps open the way through a stateful firewall that a trial has passed.
const KEEPALIVE_SECONDS: u32 = 25;
/// `WireGuard` rejects a session of this age.
const SESSION_SECONDS: u64 = 180;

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

/// Returns the name of the interface, whether or not it exists. All network namespaces share the sockets of `wireguard-go`,
/// which are named after it.
pub(super) fn name() -> io::Result<String> {
    match links::names()?.into_iter().find(|it| it.starts_with(PREFIX)) {
        Some(name) => Ok(name),
        None => {
            Ok(format!("{PREFIX}{:08x}", fs::metadata("/proc/thread-self/ns/net")?.ino() as u32))
        }
    }
}

/// Creates the interface unless it exists, brings it up, and sets its peers.
pub(super) fn ensure(links: &Links, directory: &Path, mtu: u32, peers: &[Host]) -> io::Result<()> {
    let name = name()?;
    if links.index(&name).is_err() {
        create(links, &name, mtu)?;
    }
    veth::prepare(&name)?;
    links.set_up(&name)?;
    configure(directory, peers)
}

/// Returns the keys of the peers that have a session.
pub(super) fn sessions() -> io::Result<BTreeSet<String>> {
    let listed = tool::run(wg()?.args(["show", &name()?, "latest-handshakes"]), "")?;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let is_recent = |time: &str| time.parse().is_ok_and(|it| now.abs_diff(it) < SESSION_SECONDS);
    let peers = listed.lines().filter_map(|it| it.split_once('\t'));
    Ok(peers.filter(|(_, time)| is_recent(time)).map(|(key, _)| key.to_owned()).collect())
}

/// Creates the interface in the kernel, or else with `wireguard-go`, which runs until the interface is deleted.
fn create(links: &Links, name: &str, mtu: u32) -> io::Result<()> {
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
pub(super) fn configure(directory: &Path, peers: &[Host]) -> io::Result<()> {
    let mut text = format!(
        "[Interface]\nListenPort={WIREGUARD_PORT}\nPrivateKey={}\n",
        private_key(directory)?.trim()
    );
    for Host { address, subnet, public_key, .. } in peers {
        if let Some(key) = public_key.as_deref().filter(|it| is_key(it)) {
            let _ = writeln!(
                text,
                "[Peer]\nPublicKey={key}\nEndpoint={address}:{WIREGUARD_PORT}\nAllowedIPs={subnet}\n\
                 PersistentKeepalive={KEEPALIVE_SECONDS}"
            );
        }
    }
    tool::run(wg()?.args(["syncconf", &name()?, "/dev/stdin"]), &text).map(drop)
}

//! The helper process, which outlives the agent. It serves the containers' names and holds the
//! [guard](crate::kernel::guard).
//!
//! It exits when the agent replaces or removes its instructions, or an agent with another work directory joins.
//! If the agent has stopped and nothing else needs the
//! network, it also removes the tunnel and the rules.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::resolver::Resolver;
use super::{DIRECTORY, containers, lock};
use crate::kernel::Kernel;
use crate::kernel::guard::Guard;
use crate::model::DNS_PORT;

/// The first argument of the executable that runs the helper. The second is the agent's work directory.
pub const VERB: &str = "network-helper";
pub(super) const INSTRUCTIONS_FILE: &str = "helper.json";
pub(super) const LOCK_FILE: &str = "helper.lock";
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a new helper waits for its predecessor, and how often it checks.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_INTERVAL: Duration = Duration::from_millis(2);
const GUARD_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// What a helper is started for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instructions {
    /// The domain of `--cluster-dns`, and the address of the server that resolves it.
    pub cluster_dns: Option<(String, Ipv4Addr)>,
    pub(super) gateway: Ipv4Addr,
    pub(super) services: Ipv4Net,
    /// The size and modification time of the executable. An upgrade replaces the helper.
    pub(super) executable: (u64, i64),
}

pub(super) fn open_lock(directory: &Path) -> io::Result<File> {
    File::options().append(true).create(true).open(directory.join(LOCK_FILE))
}

/// Runs the helper of the agent with this work directory. `serve` starts the name server, which runs until its result is
/// dropped.
pub fn run<T>(
    work_dir: &Path,
    serve: impl FnOnce(SocketAddr, &Instructions, Resolver) -> io::Result<T>,
) -> io::Result<()> {
    let directory = work_dir.join(DIRECTORY);
    let (held, began) = (open_lock(&directory)?, Instant::now());
    while held.try_lock().is_err() {
        if began.elapsed() > LOCK_TIMEOUT {
            return Ok(());
        }
        sleep(LOCK_INTERVAL);
    }
    let path = directory.join(INSTRUCTIONS_FILE);
    let text = fs::read(&path)?;
    let instructions: Instructions = serde_json::from_slice(&text)?;
    let Instructions { gateway, services, .. } = instructions;
    let _server = serve((gateway, DNS_PORT).into(), &instructions, Resolver::new(work_dir))?;
    let (mut guard, mut guarded_at) = (Guard::start(gateway, services)?, Instant::now());
    let (mut view, owner) = (Resolver::new(work_dir), lock::Owner::of(&directory)?);
    loop {
        sleep(INTERVAL);
        let is_removed = match fs::read(&path) {
            Ok(current) if current != text => return Ok(()),
            Ok(_) => false,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if !lock::is_held()
            && (is_removed
                || view.refresh().hosts.len() <= 1 && containers::read_all(&directory).is_empty())
            && let Ok(_lock) = lock::take()
        {
            // The next agent starts another helper once this one has exited.
            return Kernel::new(&directory).clear();
        } else if is_removed || owner.is_displaced() {
            return Ok(());
        }
        if guard.has_ended() && guarded_at.elapsed() >= GUARD_RETRY_INTERVAL {
            (guard, guarded_at) = (Guard::start(gateway, services)?, Instant::now());
        }
    }
}

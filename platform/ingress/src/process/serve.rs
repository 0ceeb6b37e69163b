//! The main function of a proxy's process.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, geteuid, setgid, setgroups, setsid, setuid};
use tokio::net::{UnixListener, UnixStream};

use super::control::{self, Channel, Hello, Identity, Instruction};
use crate::config::Config;
use crate::proxy::{Limits, Listeners, Proxy};

/// The user and group of a proxy that root starts. Tasks use `nobody`, and could then signal it.
const UNPRIVILEGED_ID: u32 = 65_533;
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The descriptors of a client: its own, and on average two connections to instances.
const DESCRIPTORS_PER_CLIENT: u64 = 3;

/// Runs a proxy that [`supervise`](super::supervise) has started, until it is retired and has no connections, or until
/// its control socket is deleted.
pub fn main(arguments: &[OsString]) -> io::Result<()> {
    let misuse = || io::Error::other("only an agent can start a proxy");
    let identity: Identity =
        serde_json::from_slice(arguments.first().ok_or_else(misuse)?.as_bytes())?;
    let mut descriptors = control::receive_descriptors(io::stdin())?.into_iter();
    let (control, file) = descriptors.next().zip(descriptors.next()).ok_or_else(misuse)?;
    let listeners =
        identity.addresses.map(|it| it.and_then(|_| descriptors.next()).map(TcpListener::from));
    let limits = detach()?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    runtime.block_on(async {
        let control = std::os::unix::net::UnixListener::from(control);
        control.set_nonblocking(true)?;
        let copy = |index: usize| listeners[index].as_ref().map(TcpListener::try_clone).transpose();
        let proxy = Proxy::start([copy(0)?, copy(1)?], identity.threads, limits)?;
        let hello = Hello { identity, pid: std::process::id(), is_retired: false };
        let server = Server { proxy, listeners, hello, agent: None, config: Arc::default() };
        server.run(&UnixListener::from_std(control)?, &File::from(file)).await
    })
}

/// Leaves the agent's session, and gives up all privileges.
fn detach() -> io::Result<Limits> {
    setsid()?;
    // Huge pages would make the buffers of closed connections resident.
    let _ = prctl::set_thp_disable(true);
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
    if geteuid().is_root() {
        // A user namespace may lack the id, and its root has no privileges on the host.
        let _ = setgroups(&[])
            .and_then(|()| setgid(Gid::from_raw(UNPRIVILEGED_ID)))
            .and_then(|()| setuid(Uid::from_raw(UNPRIVILEGED_ID)));
    }
    prctl::set_no_new_privs()?;
    let limits = Limits::default();
    Ok(Limits {
        connections: limits.connections.min((files / DESCRIPTORS_PER_CLIENT) as usize),
        ..limits
    })
}

struct Server {
    proxy: Proxy,
    /// For the next agent.
    listeners: Listeners,
    hello: Hello,
    agent: Option<Channel>,
    /// What the current agent has sent.
    config: Arc<Config>,
}

impl Server {
    async fn run(mut self, control: &UnixListener, file: &File) -> io::Result<()> {
        let mut checks = tokio::time::interval(EXIT_CHECK_INTERVAL);
        let mut is_first = true;
        loop {
            tokio::select! {
                Ok((stream, _)) = control.accept() => {
                    (self.agent, is_first) = (self.greet(stream).await.ok(), true);
                }
                instruction = next(&mut self.agent) => {
                    let Ok(instruction) = instruction else {
                        self.agent = None;
                        continue;
                    };
                    self.follow(instruction, std::mem::take(&mut is_first)).await;
                    let activity = self.proxy.activity().await?;
                    if let Some(agent) = &mut self.agent
                        && agent.send(&activity).await.is_err()
                    {
                        self.agent = None;
                    }
                    if self.hello.is_retired && activity.connections == 0 {
                        return Ok(());
                    }
                }
                _ = checks.tick() => {
                    let is_done = self.hello.is_retired && self.proxy.connections() == 0;
                    if file.metadata()?.nlink() == 0 || is_done && self.agent.is_none() {
                        return Ok(());
                    }
                }
            }
        }
    }

    async fn greet(&self, stream: UnixStream) -> io::Result<Channel> {
        control::send_descriptors(
            &stream,
            &control::descriptors(&self.listeners).collect::<Vec<_>>(),
        )?;
        let mut channel = Channel::new(stream);
        channel.send(&self.hello).await?;
        Ok(channel)
    }

    async fn follow(&mut self, Instruction { changes, retires }: Instruction, is_first: bool) {
        if is_first || !changes.is_empty() {
            let mut config = if is_first { Config::new() } else { Config::clone(&self.config) };
            for (key, entry) in changes {
                match entry {
                    Some(entry) => config.insert(key, entry),
                    None => config.remove(&key),
                };
            }
            self.config = Arc::new(config);
            self.proxy.configure(&self.config);
        }
        if retires && !self.hello.is_retired {
            (self.hello.is_retired, self.listeners) = (true, Listeners::default());
            self.proxy.retire().await;
        }
    }
}

async fn next(agent: &mut Option<Channel>) -> io::Result<Instruction> {
    match agent {
        Some(agent) => agent.receive().await,
        None => std::future::pending().await,
    }
}

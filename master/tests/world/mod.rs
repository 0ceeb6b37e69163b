//! Runs masters in-process on loopback, with emulated schedulers and agents.

pub(crate) mod agent;
pub(crate) mod http;
pub(crate) mod scheduler;

use std::path::Path;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The timeout of every wait.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// Running masters.
pub(crate) struct Cluster {
    pub(crate) masters: Vec<Running>,
}

/// One master.
pub(crate) struct Running {
    pub(crate) address: String,
    dir: TempDir,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<Result<(), master::RunError>>,
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    config: master::Flags,
}

/// Binds a port below the ephemeral range, so that it is still free when a master restarts.
async fn listen() -> TcpListener {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = std::process::id() as u16;
    loop {
        let step = NEXT.fetch_add(1, Ordering::Relaxed);
        let port = 10_000 + first.wrapping_mul(37).wrapping_add(step) % 20_000;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)).await {
            return listener;
        }
    }
}

impl Cluster {
    /// Starts `size` masters that form a quorum.
    pub(crate) async fn start(size: usize) -> Self {
        Self::start_with(size, &[]).await
    }

    /// Like [`Self::start`], with additional flags.
    pub(crate) async fn start_with(size: usize, flags: &[&str]) -> Self {
        let mut listeners = Vec::new();
        for _ in 0..size {
            listeners.push(listen().await);
        }
        let address = |it: &TcpListener| it.local_addr().expect("bound").to_string();
        let addresses: Vec<_> = listeners.iter().map(address).collect();
        let list = addresses.join(",");
        let masters = listeners.into_iter().zip(addresses).map(|(listener, address)| {
            let dir = tempfile::tempdir().expect("a temporary directory");
            Running::start(listener, address, dir, &list, flags)
        });
        Self { masters: masters.collect() }
    }

    /// Waits for a serving leader, and returns its address.
    pub(crate) async fn leader(&self) -> String {
        let deadline = Instant::now() + DEADLINE;
        loop {
            for master in &self.masters {
                let response = http::try_get(&master.address, "/state-summary").await;
                if response.is_some_and(|response| response.status == 200) {
                    return master.address.clone();
                }
            }
            assert!(Instant::now() < deadline, "no master serves");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Starts a stopped master at `address` with an empty directory.
    pub(crate) async fn start_blank(&self, address: &str, flags: &[&str]) -> Running {
        let listener = TcpListener::bind(address).await.expect("its port is free again");
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut list: Vec<_> = self.masters.iter().map(|it| it.address.as_str()).collect();
        list.push(address);
        Running::start(listener, address.to_owned(), dir, &list.join(","), flags)
    }

    /// Restarts a single master after a `change` to its directory.
    pub(crate) async fn restart(&mut self, flags: &[&str], change: impl FnOnce(&Path)) {
        let master = self.masters.remove(0);
        let (address, dir) = (master.address.clone(), master.stop().await);
        change(dir.path());
        let listener = TcpListener::bind(&address).await.expect("its port is free again");
        let list = address.clone();
        self.masters.push(Running::start(listener, address, dir, &list, flags));
    }

    /// Stops the master at `address`. To its peers this looks like a crash.
    pub(crate) async fn stop(&mut self, address: &str) {
        let at = self.masters.iter().position(|it| it.address == address).expect("known");
        self.masters.remove(at).stop().await;
    }
}

impl Running {
    /// Returns the work directory.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn start(
        listener: TcpListener,
        address: String,
        dir: TempDir,
        masters: &str,
        flags: &[&str],
    ) -> Self {
        let path = dir.path().to_str().expect("a path in UTF-8");
        let port = address.rsplit(':').next().expect("a port");
        let own = [
            "master",
            "--ip",
            "127.0.0.1",
            "--port",
            port,
            "--work-dir",
            path,
            "--masters",
            masters,
        ];
        let arguments = own.iter().chain(flags);
        let Flags { config } = Flags::try_parse_from(arguments).expect("flags");
        let (stop, stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(config.run(Some(listener), async {
            let _ = stopped.await;
        }));
        Self { address, dir, stop: Some(stop), task }
    }

    /// Waits until the master exits by itself.
    pub(crate) async fn end(self) -> Result<(), master::RunError> {
        self.task.await.expect("no panic")
    }

    /// Stops the master, and returns its directory.
    async fn stop(mut self) -> TempDir {
        drop(self.stop.take());
        self.task.await.expect("no panic").expect("a clean end");
        self.dir
    }
}

/// Waits for a condition.
pub(crate) async fn eventually<F: Future<Output = bool>>(
    what: &str,
    mut condition: impl FnMut() -> F,
) {
    let deadline = Instant::now() + DEADLINE;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

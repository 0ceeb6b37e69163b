//! Measures the latency from ACCEPT to a running task, with a real agent.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;

use crate::cluster::emulation::Schedulers;
use crate::cluster::masters::Masters;
use crate::cluster::scale::memory;
use crate::cluster::scheduler::capacity;
use crate::cluster::spread::{quantile, sync_ms};

/// Interval between checks of the task count.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
pub(crate) struct Processes {
    /// The binary that runs the agent
    #[arg(long, default_value = "target/release/mesolith")]
    mesolith: PathBuf,
    /// Masters of the quorum
    #[arg(long, default_value_t = 3)]
    masters: usize,
    /// Number of concurrent tasks
    #[arg(long, default_value_t = 1)]
    together: u64,
    /// Tasks that run `true`
    #[arg(long, default_value_t = 1000)]
    tasks: u64,
    #[command(flatten)]
    schedulers: Schedulers,
}

impl Processes {
    pub(crate) async fn run(self) {
        let masters = Masters::start(self.masters, &[]).await;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let agent = Agent::start(&self.mesolith, &masters.addresses, dir.path(), self.together);
        let leader = masters.addresses[masters.leader().await].clone();
        let progress = self.schedulers.emulate(&leader);
        let ended = || progress.ended.load(Ordering::Relaxed);
        // The first tasks warm the caches.
        while ended() < self.together {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        progress.waits.lock().expect("a lock").clear();
        let (first, began) = (ended(), Instant::now());
        while ended() < first + self.tasks {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let rate = (ended() - first) as f64 / began.elapsed().as_secs_f64();
        let mut waits = std::mem::take(&mut *progress.waits.lock().expect("a lock"));
        let [half, most] = [0.5, 0.99].map(|part| quantile(&mut waits, part));
        println!("ms from ACCEPT to TASK_RUNNING: half within {half:.1}, 99 % within {most:.1}");
        println!("tasks a second, offered to acknowledged: {rate:.0}");
        println!("agent memory afterwards: {:.0} MB", memory(agent.process()) / 1e6);
        println!("ms of one fdatasync: {:.2}", sync_ms());
    }
}

/// A real agent process, killed on drop.
pub(crate) struct Agent(Child);

impl Agent {
    pub(crate) fn start(program: &Path, masters: &[String], dir: &Path, tasks: u64) -> Self {
        let free = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = free.local_addr().expect("bound").port();
        drop(free);
        let mut command = Command::new(program);
        command.args(["agent", "--ip", "127.0.0.1", "--port", &port.to_string()]);
        command.args(["--master", &masters.join(","), "--resources", &capacity(tasks)]);
        command.arg("--work-dir").arg(dir).args(["--logging-level", "warning"]);
        let process = command.stdin(Stdio::null()).spawn();
        Self(process.unwrap_or_else(|error| panic!("cannot start {}: {error}", program.display())))
    }

    /// Returns its pid.
    pub(crate) fn process(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // The agent may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

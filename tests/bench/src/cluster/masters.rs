//! Runs local masters: this program, or the binary that `MESOLITH` names.

use std::io::Read;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::cluster::wire::get;

/// Clock ticks per second in `/proc`.
const TICKS: f64 = 100.0;
/// Pause between requests to a master.
const PAUSE: Duration = Duration::from_millis(1);

/// A quorum. Dropping it removes its processes and files.
#[derive(Debug)]
pub(crate) struct Masters {
    dir: TempDir,
    /// Flags in addition to the addresses.
    flags: Vec<String>,
    pub(crate) addresses: Vec<String>,
    processes: Vec<Child>,
}

/// Runs one master until its standard input closes.
pub(crate) async fn serve(config: master::Flags) {
    let (gone, is_gone) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        let _ = std::io::stdin().read(&mut [0]);
        drop(gone);
    });
    let ended = Box::pin(config.run(None, async { drop(is_gone.await) })).await;
    ended.expect("a master runs");
}

impl Masters {
    /// Starts a quorum with these flags, and waits until it serves.
    pub(crate) async fn start(size: usize, flags: &[String]) -> Self {
        let free: Vec<_> =
            (0..size).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let addresses = free.iter().map(|it| it.local_addr().expect("bound").to_string());
        let addresses: Vec<_> = addresses.collect();
        drop(free);
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut masters = Self { dir, flags: flags.to_vec(), addresses, processes: Vec::new() };
        masters.processes = (0..size).map(|number| masters.spawn(number)).collect();
        masters.leader().await;
        masters
    }

    fn spawn(&self, number: usize) -> Child {
        let address = &self.addresses[number];
        let (ip, port) = address.rsplit_once(':').expect("a port");
        let program = std::env::var_os("MESOLITH").map(PathBuf::from);
        let mut command =
            Command::new(program.or_else(|| std::env::current_exe().ok()).expect("a program"));
        command.env("MESOLITH_LOGGING_LEVEL", "error");
        command.args(["master", "--ip", ip, "--port", port]);
        command.args(["--masters", &self.addresses.join(",")]);
        command.arg("--work-dir").arg(self.dir(number));
        command.args(&self.flags);
        command.stdin(Stdio::piped()).spawn().expect("a process")
    }

    /// Waits for a leader and returns its number.
    pub(crate) async fn leader(&self) -> usize {
        loop {
            for (number, address) in self.addresses.iter().enumerate() {
                if get(address, "/state-summary").await == Some(200) {
                    return number;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns a master's pid.
    pub(crate) fn process(&self, number: usize) -> u32 {
        self.processes[number].id()
    }

    /// Returns a master's work directory.
    pub(crate) fn dir(&self, number: usize) -> PathBuf {
        self.dir.path().join(number.to_string())
    }

    /// Kills a master with SIGKILL.
    pub(crate) fn kill(&mut self, number: usize) {
        let process = &mut self.processes[number];
        process.kill().expect("it runs");
        process.wait().expect("it has ended");
    }

    /// Restarts a killed master.
    pub(crate) fn restart(&mut self, number: usize) {
        self.processes[number] = self.spawn(number);
    }
}

impl Drop for Masters {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The master may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Returns the CPU time of a process in seconds.
pub(crate) fn cpu_seconds(process: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).expect("it runs");
    // User and system time are the 12th and 13th fields after the parenthesized name.
    let (_, fields) = stat.rsplit_once(") ").expect("a name");
    let times = fields.split(' ').skip(11).take(2).map(|it| it.parse::<f64>().expect("a number"));
    times.sum::<f64>() / TICKS
}

//! Measures the leader's CPU time for commands about one workload, with few and with many agents.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use tokio::process::Command;

use crate::cluster::emulation::join;
use crate::cluster::masters::Masters;
use crate::cluster::services::{app, change, metric};

const COMMANDS: [&str; 5] = ["why /web", "top /web", "ps /web", "logs /web", "status"];
const INSTANCES: usize = 3;
const PAUSE: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct Reads {
    /// The client
    #[arg(long, env = "MESOLITH")]
    mesolith: PathBuf,
    /// Agents of the large cluster; the small one has ten
    #[arg(long, default_value_t = 10_000)]
    agents: u32,
    /// Runs of each command, of which the median counts
    #[arg(long, default_value_t = 21)]
    rounds: usize,
}

impl Reads {
    pub(crate) async fn run(self) {
        let (small, large) = (self.measure(10).await, self.measure(self.agents).await);
        for ((command, small), large) in COMMANDS.iter().zip(small).zip(large) {
            println!(
                "{command:10} {small:6.1} ms with 10 agents, {large:6.1} ms with {}: {:.1} times",
                self.agents,
                large / small
            );
        }
    }

    /// Returns the milliseconds for each command.
    async fn measure(&self, agents: u32) -> Vec<f64> {
        let masters = Masters::start(1, &[]).await;
        let leader = &masters.addresses[0];
        join(leader, 0..agents, INSTANCES as u64, 0).await;
        change(leader, "POST", "/v2/apps", &app("web", INSTANCES)).await;
        let began = Instant::now();
        while metric(leader, "master/tasks_running").await < INSTANCES as f64
            || began.elapsed() < PAUSE
        {
            tokio::time::sleep(PAUSE / 10).await;
        }
        let clock =
            clock_getcpuclockid(Pid::from_raw(masters.process(0).cast_signed())).expect("it runs");
        let used = || Duration::from(clock.now().expect("it runs"));
        let mut medians = Vec::new();
        for command in COMMANDS {
            let mut costs = Vec::new();
            for _ in 0..self.rounds {
                let before = used();
                let output = Command::new(&self.mesolith)
                    .args(command.split(' '))
                    .env("MESOLITH_MASTER", leader)
                    .output()
                    .await
                    .expect("a client");
                assert!(
                    output.status.success(),
                    "{command}: {}",
                    String::from_utf8_lossy(&output.stderr)
                );
                costs.push(used().saturating_sub(before));
            }
            costs.sort();
            medians.push(costs[costs.len() / 2].as_secs_f64() * 1000.0);
        }
        medians
    }
}

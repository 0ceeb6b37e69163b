//! Measures the leader's memory and idle CPU per agent and task.

use std::fs;
use std::time::{Duration, Instant};

use clap::Args;

use crate::cluster::masters::{Masters, cpu_seconds};
use crate::cluster::population::Population;

/// Time for snapshots and segment compression to finish before idle CPU is sampled.
const SETTLE: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(crate) struct Scale {
    #[command(flatten)]
    population: Population,
    /// Seconds of idle time to measure
    #[arg(long, default_value_t = 30.0)]
    idle: f64,
    /// Stop before launching tasks
    #[arg(long)]
    agents_only: bool,
}

impl Scale {
    pub(crate) async fn run(self) {
        let masters = Masters::start(3, &self.population.flags()).await;
        let leading = masters.leader().await;
        let (leader, process) = (masters.addresses[leading].clone(), masters.process(leading));
        let empty = memory(process);
        println!("a leader without agents: {:.0} MiB", mib(empty));
        let began = Instant::now();
        self.population.join(&leader).await;
        let agents = f64::from(self.population.agents);
        println!("{agents} agents joined within {:.1} s", began.elapsed().as_secs_f64());
        self.idle(process).await;
        let joined = memory(process);
        let each = (joined - empty) / agents;
        println!("with them {:.0} MiB: {:.1} KiB for each", mib(joined), each / 1024.0);
        if self.agents_only {
            return;
        }
        let began = Instant::now();
        self.population.launch(&leader).await;
        let tasks = self.population.tasks() as f64;
        println!("{tasks} tasks launched within {:.1} s", began.elapsed().as_secs_f64());
        self.idle(process).await;
        let full = memory(process);
        let each = (full - joined) / tasks;
        println!("with them {:.0} MiB: {:.0} bytes for each", mib(full), each);
    }

    /// Prints the idle CPU usage of a process.
    async fn idle(&self, process: u32) {
        tokio::time::sleep(SETTLE).await;
        let (before, began) = (cpu_seconds(process), Instant::now());
        tokio::time::sleep(Duration::from_secs_f64(self.idle)).await;
        let share = (cpu_seconds(process) - before) / began.elapsed().as_secs_f64();
        println!("  while nothing happens: {:.1} % of one processor", share * 100.0);
    }
}

/// Returns the anonymous resident memory of a process, in bytes.
pub(crate) fn memory(process: u32) -> f64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let connection = status
        .lines()
        .find_map(|connection| connection.strip_prefix("RssAnon:"))
        .expect("an RssAnon line");
    let kib: f64 = connection.trim_end_matches("kB").trim().parse().expect("a number");
    kib * 1024.0
}

fn mib(bytes: f64) -> f64 {
    bytes / f64::from(1 << 20)
}

//! Measures the leader's memory and idle CPU per agent and task.

use std::fs;
use std::time::{Duration, Instant};

use clap::Args;

use crate::cluster::crowd::Crowd;
use crate::cluster::masters::{Masters, processor_s};

/// Time for snapshots and segment compression to finish before idle CPU is sampled.
const SETTLE: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(crate) struct Scale {
    #[command(flatten)]
    crowd: Crowd,
    /// Seconds for which nothing happens
    #[arg(long, default_value_t = 30.0)]
    idle: f64,
    /// Stop before launching tasks
    #[arg(long)]
    agents_only: bool,
}

impl Scale {
    pub(crate) async fn run(self) {
        let masters = Masters::start(3, &self.crowd.flags()).await;
        let leading = masters.leader().await;
        let (leader, process) = (masters.addresses[leading].clone(), masters.process(leading));
        let empty = memory(process);
        println!("a master that leads nobody: {:.0} MiB", mib(empty));
        let began = Instant::now();
        self.crowd.join(&leader).await;
        let agents = f64::from(self.crowd.agents);
        println!("{agents} agents joined within {:.1} s", began.elapsed().as_secs_f64());
        self.idle(process).await;
        let joined = memory(process);
        let each = (joined - empty) / agents;
        println!("with them {:.0} MiB: {:.1} KiB for each", mib(joined), each / 1024.0);
        if self.agents_only {
            return;
        }
        let began = Instant::now();
        self.crowd.launch(&leader).await;
        let tasks = self.crowd.tasks() as f64;
        println!("{tasks} tasks launched within {:.1} s", began.elapsed().as_secs_f64());
        self.idle(process).await;
        let full = memory(process);
        let each = (full - joined) / tasks;
        println!("with them {:.0} MiB: {:.0} bytes for each", mib(full), each);
    }

    /// Says how much of one processor it takes to do nothing.
    async fn idle(&self, process: u32) {
        tokio::time::sleep(SETTLE).await;
        let (before, began) = (processor_s(process), Instant::now());
        tokio::time::sleep(Duration::from_secs_f64(self.idle)).await;
        let share = (processor_s(process) - before) / began.elapsed().as_secs_f64();
        println!("  while nothing happens: {:.1} % of one processor", share * 100.0);
    }
}

/// Bytes of a process that are in memory, and in no file.
fn memory(process: u32) -> f64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("Linux tells");
    let kib: f64 = line.trim_end_matches("kB").trim().parse().expect("a number");
    kib * 1024.0
}

fn mib(bytes: f64) -> f64 {
    bytes / f64::from(1 << 20)
}

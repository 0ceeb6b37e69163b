//! Measures complete task lifecycles per second.

use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::Args;

use crate::cluster::emulation::{Schedulers, join};
use crate::cluster::masters::{Masters, cpu_seconds};
use crate::cluster::spread::{quantile, spread, sync_ms};
use crate::cluster::wire;

/// Concurrent tasks per agent.
const TASKS_PER_AGENT: u64 = 100;

#[derive(Debug, Args)]
pub(crate) struct Launches {
    /// Masters of the quorum
    #[arg(long, default_value_t = 3)]
    masters: usize,
    /// Agents, each with capacity for 100 tasks
    #[arg(long, default_value_t = 40)]
    agents: u32,
    #[command(flatten)]
    schedulers: Schedulers,
    /// Rounds that are measured
    #[arg(long, default_value_t = 11)]
    rounds: usize,
    /// Seconds of a round
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
}

impl Launches {
    pub(crate) async fn run(self) {
        let masters = Masters::start(self.masters, &[]).await;
        let leading = masters.leader().await;
        let leader = masters.addresses[leading].clone();
        join(&leader, 0..self.agents, TASKS_PER_AGENT, u64::MAX).await;
        let progress = self.schedulers.emulate(&leader);
        let round = Duration::from_secs_f64(self.seconds);
        progress.rate(round).await;
        progress.waits.lock().expect("a lock").clear();
        let (mut rates, mut syncs) = (Vec::new(), Vec::new());
        let others: Vec<_> = (0..self.masters).filter(|it| *it != leading).collect();
        let times = || {
            let followers = others.iter().map(|other| cpu_seconds(masters.process(*other)));
            let [leader, own] = [masters.process(leading), std::process::id()].map(cpu_seconds);
            [leader, followers.sum(), own]
        };
        let (before, ended) = (times(), progress.ended.load(Ordering::Relaxed));
        for _ in 0..self.rounds {
            syncs.push(sync_ms());
            rates.push(progress.rate(round).await);
        }
        let tasks = (progress.ended.load(Ordering::Relaxed) - ended) as f64;
        let after = times();
        let [lead, follow, own] = [0, 1, 2].map(|it| (after[it] - before[it]) * 1e6 / tasks);
        let mut waits = std::mem::take(&mut *progress.waits.lock().expect("a lock"));
        assert_eq!(wire::get(&leader, "/state-summary").await, Some(200), "it still leads");
        println!("tasks a second, offered to acknowledged: {}", spread(rates));
        let [half, most] = [0.5, 0.99].map(|part| quantile(&mut waits, part));
        println!("ms from ACCEPT to TASK_RUNNING: half within {half:.1}, 99 % within {most:.1}");
        println!(
            "µs of a processor for each: {lead:.0} of the leader, {follow:.0} of its followers \
             together, {own:.0} of schedulers and agents"
        );
        println!("ms of one fdatasync meanwhile: {}", spread(syncs));
    }
}

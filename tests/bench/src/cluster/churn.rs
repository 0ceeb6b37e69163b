//! Measures the memory of all masters while tasks and frameworks complete, with the default retention.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::Args;
use tokio::task::JoinSet;

use crate::cluster::emulation::join;
use crate::cluster::masters::Masters;
use crate::cluster::scale::memory;
use crate::cluster::scheduler::{Progress, emulate};
use crate::cluster::spread::spread;

const FRAMEWORKS: usize = 4;
const REPORTS: u64 = 10;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(crate) struct Churn {
    #[arg(long, default_value_t = 1_000_000)]
    tasks: u64,
    /// Tasks after which a framework is torn down and replaced
    #[arg(long, default_value_t = 2_000)]
    tasks_per_framework: u64,
}

impl Churn {
    pub(crate) async fn run(self) {
        let masters = Masters::start(3, &[]).await;
        let leading = masters.leader().await;
        let leader = &masters.addresses[leading];
        join(leader, 0..40, 100, u64::MAX).await;
        let progress = Arc::new(Progress::default());
        let mut frameworks = JoinSet::new();
        for number in 0..FRAMEWORKS {
            let (leader, progress) = (leader.clone(), progress.clone());
            frameworks.spawn(async move {
                for generation in 0..=u64::MAX {
                    let (name, limits) =
                        (format!("s{number}-{generation}"), (1, self.tasks_per_framework));
                    emulate(leader.clone(), name, limits, progress.clone()).await;
                }
            });
        }
        println!("completed tasks: MB of the leader; MB of a follower");
        for end in (1..=REPORTS).map(|report| self.tasks * report / REPORTS) {
            let (mut own, mut follower) = (Vec::new(), Vec::new());
            while progress.ended.load(Ordering::Relaxed) < end {
                tokio::time::sleep(SAMPLE_INTERVAL).await;
                own.push(memory(masters.process(leading)) / 1e6);
                follower.push(memory(masters.process((leading + 1) % 3)) / 1e6);
            }
            println!("{end}: {}; {}", spread(own), spread(follower));
        }
        frameworks.shutdown().await;
    }
}

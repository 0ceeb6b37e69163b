//! Compares the rate of small durable appends with etcd's.

mod etcd;
mod member;
mod ours;

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::task::JoinSet;

use crate::cluster::spread::{spread, sync_ms};
use etcd::Etcd;
pub(crate) use member::JournalMember;
use ours::Quorum;

/// Members of each quorum.
const MEMBERS: u64 = 3;
/// How many wait for their append at a time.
const WRITERS: [usize; 3] = [1, 64, 1024];
/// As the leader's loop makes them of 1,024 that wait: so many batches in flight, with so many appends each.
const BATCHES: (usize, usize) = (8, 128);

#[derive(Debug, Args)]
pub(crate) struct Appends {
    /// Bytes of an append
    #[arg(long, default_value_t = 256)]
    bytes: usize,
    /// Rounds of each, in turns
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Seconds of a round
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
}

impl Appends {
    pub(crate) async fn run(self) {
        let ours = Arc::new(Quorum::start(MEMBERS).await);
        let etcd = Etcd::start(MEMBERS).await.map(Arc::new);
        if etcd.is_none() {
            println!("no etcd here (Debian: apt-get install etcd-server), so ours alone");
        }
        for writers in WRITERS {
            let what = format!("{writers} writers");
            self.compare(&what, (&ours, writers, 1), (etcd.as_ref(), writers)).await;
        }
        let (batches, appends) = BATCHES;
        let writers = batches * appends;
        let what = format!("{writers} writers, {appends} a batch");
        self.compare(&what, (&ours, batches, appends), (etcd.as_ref(), writers)).await;
    }

    /// Rounds of ours, with so many entries in flight and so many appends in each, and of etcd with so many writers.
    async fn compare(
        &self,
        what: &str,
        (ours, entries, appends): (&Arc<Quorum>, usize, usize),
        (etcd, writers): (Option<&Arc<Etcd>>, usize),
    ) {
        let (mut rates, mut others, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        let mut syncs = Vec::new();
        for _ in 0..self.rounds {
            syncs.push(sync_ms());
            let (quorum, entry) = (ours.clone(), vec![7; self.bytes * appends]);
            let append = move |writer| quorum.clone().append(writer, entry.clone());
            let rate = self.rate(entries, append).await * appends as f64;
            rates.push(rate);
            if let Some(etcd) = etcd {
                let (etcd, value) = (etcd.clone(), vec![7; self.bytes]);
                let put = move |writer| etcd.clone().put(writer, value.clone());
                let other = self.rate(writers, put).await;
                others.push(other);
                ratios.push(rate / other);
            }
        }
        println!("{what}: {} appends/s", spread(rates));
        if !others.is_empty() {
            println!("  etcd: {}; ours is {} times as fast", spread(others), spread(ratios));
        }
        println!("  ms of one fdatasync meanwhile: {}", spread(syncs));
    }

    /// How many appends a second are durable, when each writer waits for its last one.
    async fn rate<F: Future<Output = ()> + Send>(
        &self,
        writers: usize,
        append: impl Fn(usize) -> F + Clone + Send + 'static,
    ) -> f64 {
        let (started, time) = (Instant::now(), Duration::from_secs_f64(self.seconds));
        let writing = (0..writers).map(|writer| {
            let append = append.clone();
            async move {
                let mut count = 0.0;
                while started.elapsed() < time {
                    append(writer).await;
                    count += 1.0;
                }
                count
            }
        });
        let counts: Vec<f64> = writing.collect::<JoinSet<_>>().join_all().await;
        counts.iter().sum::<f64>() / started.elapsed().as_secs_f64()
    }
}

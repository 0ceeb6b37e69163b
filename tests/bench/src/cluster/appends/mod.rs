//! Compares the rate of small durable appends with etcd's.

mod etcd;
mod member;
mod quorum;

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::task::JoinSet;

use crate::cluster::spread::{spread, sync_ms};
use etcd::Etcd;
pub(crate) use member::JournalMember;
use quorum::Quorum;

/// Members of each quorum.
const MEMBERS: u64 = 3;
/// Numbers of concurrent writers.
const WRITERS: [usize; 3] = [1, 64, 1024];
/// How the leader loop batches 1,024 writers: batches in flight, and appends per batch.
const BATCHES: (usize, usize) = (8, 128);

#[derive(Debug, Args)]
pub(crate) struct Appends {
    /// Bytes of an append
    #[arg(long, default_value_t = 256)]
    bytes: usize,
    /// Number of alternating rounds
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

    /// Alternates between the journal, with `entries` in flight of `appends` each, and etcd with `writers`.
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

    /// Returns durable appends per second, with one append in flight per writer.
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

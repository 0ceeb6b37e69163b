//! Measures the disk cost of history and the latency of queries, on a single-member journal.

mod cluster;
mod idle;
mod incidents;
mod queries;
mod writer;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use replay::Journal;

use cluster::Cluster;
pub(crate) use idle::Idle;
use queries::{milliseconds, timed};
use writer::Writer;

/// Batches per write in the measurement of reader interference.
const BATCHES: usize = 1000;
const ROUNDS: usize = 15;

pub(crate) fn run(events: u64, dir: Option<PathBuf>) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.unwrap_or_else(|| temporary.path().to_owned());
    if !dir.join("identity").exists() {
        write(events, &dir);
    }
    let (journal, open) = timed(|| Journal::open_with(&dir, &[]).expect("a journal"));
    println!("{:36} {:.1} ms", "opened in", milliseconds(open));
    incidents::run(&journal);
    queries::run(journal);
}

fn write(events: u64, dir: &Path) {
    let mut cluster = Cluster::default();
    let mut writer = Writer::open(dir);
    journal::Identity::raise_format(dir, journal::LATEST_FORMAT).expect("writable");
    let ((), time) = timed(|| {
        let mut round = 0;
        while cluster.events < events {
            writer.write((0..BATCHES).map(|_| cluster.next()).collect());
            writer.write_encoded(incidents::entries(round, cluster.now).into_iter());
            round += 1;
        }
    });
    let (events, entries) = (cluster.events, writer.written());
    println!("{events} events in {entries} entries, written in {:.0} s", time.as_secs_f64());
    reader_interference(&mut cluster, &mut writer, dir);
    writer.close();
    sizes(dir, cluster.events);
}

/// Measures how much a continuous full-history reader slows writes.
fn reader_interference(cluster: &mut Cluster, writer: &mut Writer, dir: &Path) {
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let mut write = || {
            let batches = (0..BATCHES).map(|_| cluster.next()).collect();
            timed(|| writer.write(batches)).1.as_secs_f64()
        };
        let alone = write();
        let journal = &Journal::open(dir).expect("a live journal opens");
        let reading = &AtomicBool::new(true);
        let with_reader = std::thread::scope(|scope| {
            scope.spawn(move || {
                // Lowers the priority, as `mesolith replay` does.
                replay::stand_back();
                while reading.load(Ordering::Relaxed) {
                    let log = replay::log(journal, 0..=u64::MAX).expect("readable");
                    log.take(10_000).for_each(drop);
                }
            });
            let with_reader = write();
            reading.store(false, Ordering::Relaxed);
            with_reader
        });
        ratios.push(with_reader / alone);
    }
    ratios.sort_by(f64::total_cmp);
    let middle = ratios[ROUNDS / 2];
    let ends = (ratios[0], ratios[ROUNDS - 1]);
    println!(
        "{:36} x {middle:.2} ({:.2} - {:.2})",
        "writing beside a reader takes", ends.0, ends.1
    );
}

/// Prints bytes per event, by kind of file.
fn sizes(dir: &Path, events: u64) {
    let mut all = 0;
    for kind in ["history-", "snapshot-", "tail"] {
        let files = std::fs::read_dir(dir).expect("readable").map(|file| file.expect("readable"));
        let of_kind = files.filter(|file| file.file_name().to_string_lossy().starts_with(kind));
        let sizes: Vec<u64> = of_kind.map(|it| it.metadata().expect("readable").len()).collect();
        let sum: u64 = sizes.iter().sum();
        all += sum;
        println!(
            "  {kind:9} {:4} files, {:6.1} bytes/event",
            sizes.len(),
            sum as f64 / events as f64
        );
    }
    println!("{:36} {:.1} bytes/event", "on disk", all as f64 / events as f64);
}

//! Summarizes rounds and samples disk latency.

use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

/// Formats the median, minimum and maximum.
pub(crate) fn spread(mut figures: Vec<f64>) -> String {
    figures.sort_by(f64::total_cmp);
    let at = |position: usize| figures.get(position).copied().unwrap_or_default();
    let last = figures.len().saturating_sub(1);
    format!("{:.1} ({:.1} - {:.1})", at(last / 2), at(0), at(last))
}

/// Returns the quantile `part`, from 0 to 1.
pub(crate) fn quantile(figures: &mut [f64], part: f64) -> f64 {
    figures.sort_by(f64::total_cmp);
    let position = (figures.len() as f64 * part) as usize;
    figures.get(position.min(figures.len().saturating_sub(1))).copied().unwrap_or_default()
}

/// Returns the median latency of a small write and `fdatasync`, in milliseconds.
pub(crate) fn sync_ms() -> f64 {
    let mut file = tempfile::tempfile().expect("a temporary file");
    let sync = |file: &mut File| {
        let started = Instant::now();
        file.write_all(&[7; 256]).expect("room");
        file.sync_data().expect("a disk");
        started.elapsed()
    };
    let mut times: Vec<Duration> = (0..101).map(|_| sync(&mut file)).collect();
    times.sort();
    times[50].as_secs_f64() * 1000.0
}

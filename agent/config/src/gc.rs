//! Sandbox garbage collection flags.

use std::time::Duration;

use clap::Args;
use protocol::duration_text;
use serde::Serialize;

use crate::listing;

/// Retention of sandboxes.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct GcFlags {
    /// Maximum time to keep the sandboxes of terminated containers; shortened as the disk fills
    #[arg(
        long,
        env = "MESOLITH_GC_DELAY",
        default_value = "1weeks",
        value_parser = duration_text::parse
    )]
    pub gc_delay: Duration,

    /// Fraction of the disk that garbage collection tries to keep free, from 0 to 1
    #[arg(
        long,
        env = "MESOLITH_GC_DISK_HEADROOM",
        default_value_t = 0.1,
        value_parser = parse_fraction
    )]
    #[serde(serialize_with = "listing::text")]
    pub gc_disk_headroom: f64,

    /// Interval between checks of disk usage and sandbox age
    #[arg(
        long,
        env = "MESOLITH_DISK_WATCH_INTERVAL",
        default_value = "1mins",
        value_parser = duration_text::parse
    )]
    pub disk_watch_interval: Duration,

    /// Also garbage-collect the sandboxes of terminated nested and standalone containers, including the tasks of a
    /// running default executor
    #[arg(long, env = "MESOLITH_GC_NON_EXECUTOR_CONTAINER_SANDBOXES")]
    pub gc_non_executor_container_sandboxes: bool,
}

fn parse_fraction(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(fraction) if (0.0..=1.0).contains(&fraction) => Ok(fraction),
        _ => Err("expected a fraction between 0 and 1".to_owned()),
    }
}

//! Fetcher flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use protocol::{duration_text, size_text};
use serde::Serialize;

use crate::listing;

/// Download and cache settings of the fetcher.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct FetcherFlags {
    /// Abort a download that stays below one byte per second for this long
    #[arg(
        long,
        env = "MESOLITH_FETCHER_STALL_TIMEOUT",
        default_value = "1mins",
        value_parser = duration_text::parse
    )]
    pub fetcher_stall_timeout: Duration,

    /// Parent directory of the cache for URIs with `cache` set. Default: `fetch` in the work directory
    #[arg(long, env = "MESOLITH_FETCHER_CACHE_DIR")]
    #[serde(serialize_with = "listing::path")]
    pub fetcher_cache_dir: Option<PathBuf>,

    /// Maximum size of the fetcher cache
    #[arg(
        long,
        env = "MESOLITH_FETCHER_CACHE_SIZE",
        default_value = "2GB",
        value_parser = size_text::parse
    )]
    #[serde(serialize_with = "listing::size")]
    pub fetcher_cache_size: u64,

    /// Hadoop installation whose `bin/hadoop` fetches `hdfs://` and other schemes that are not built in. Default:
    /// `HADOOP_HOME`, or else `hadoop` in `PATH`
    #[arg(long, env = "MESOLITH_HADOOP_HOME")]
    #[serde(serialize_with = "listing::path")]
    pub hadoop_home: Option<PathBuf>,
}

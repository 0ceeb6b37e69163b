//! Runs a benchmark: `cargo run --release -p bench -- NAME`. `docs/reference/benchmarks.md` explains the results.
#![allow(clippy::print_stdout, clippy::disallowed_methods, reason = "benchmarks time and print")]

mod allocator;
mod apply;
mod cluster;
mod commit;
mod containers;
/// Also installs the memory allocator that `mesolith` uses.
#[path = "../../../agent/fixture/main.rs"]
mod fixture;
mod history;
mod json;
mod modules;

use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

/// Runs one of Mesolith's benchmarks
#[derive(Debug, Parser)]
enum Benchmark {
    #[command(flatten)]
    Cluster(cluster::Benchmark),
    /// Duration of an allocation cycle
    Allocator {
        /// Run only the scenarios whose names contain this text
        filter: Option<String>,
    },
    /// Events decided and applied per second, and memory per task
    Apply {
        /// Number of task lifecycles
        #[arg(default_value_t = 100_000)]
        tasks: usize,
    },
    /// Disk cost of history and latency of replay queries
    History {
        /// Number of events to write
        #[arg(default_value_t = 1_000_000)]
        events: u64,
        /// Directory that keeps the journal for later runs
        dir: Option<PathBuf>,
    },
    /// Journal bytes per offer and decline on an idle cluster
    Declines(history::Idle),
    /// Journal commits per second, compared with the disk's fdatasync rate
    Commit,
    /// JSON and protobuf encoding of an offer
    Json,
    /// Cost of the example hook and allocator modules (needs `pip install grpcio protobuf`)
    Modules {
        /// Directory of the examples
        #[arg(default_value = "docs/examples/modules")]
        examples: PathBuf,
    },
    /// Container start, teardown and idle cost, compared with crun and runc (needs root)
    Containers {
        /// Parts to run; all by default
        #[arg(value_parser = ["one", "many", "idle", "others"])]
        parts: Vec<String>,
    },
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    // The container benchmark runs this program as its agent, and the agent runs it as a shim.
    if std::env::args_os().take(2).any(|word| word == "agent-fixture" || word == "shim") {
        return Ok(fixture::main());
    }
    match Benchmark::parse() {
        Benchmark::Cluster(benchmark) => cluster::run(benchmark),
        Benchmark::Allocator { filter } => allocator::run(&filter.unwrap_or_default()),
        Benchmark::Apply { tasks } => apply::run(tasks),
        Benchmark::History { events, dir } => history::run(events, dir),
        Benchmark::Declines(idle) => idle.run(),
        Benchmark::Commit => commit::run()?,
        Benchmark::Json => json::run(),
        Benchmark::Modules { examples } => modules::run(&examples)?,
        Benchmark::Containers { parts } => containers::run(&parts),
    }
    Ok(ExitCode::SUCCESS)
}

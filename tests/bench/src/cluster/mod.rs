//! Benchmarks of real master processes with emulated agents and schedulers.

mod agent;
mod appends;
mod array;
mod churn;
mod emulation;
mod failover;
mod feed;
mod jobs;
mod launches;
mod masters;
mod mesos;
mod population;
mod processes;
mod queue;
mod reads;
mod recovery;
mod scale;
mod scheduler;
mod services;
mod spread;
mod state;
mod ui;
mod wire;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Benchmark {
    /// Task lifecycles per second, with emulated agents
    Launches(launches::Launches),
    /// Launch latency with a real agent and real programs
    Processes(processes::Processes),
    /// Write unavailability after a leader kill or transfer
    Failover(failover::Failover),
    /// Small durable appends on three members, compared with etcd
    Journal(appends::Appends),
    /// State request latency on a large cluster
    State(state::States),
    /// Latency of the web UI, and the cost of open browsers
    Ui(ui::Ui),
    /// Master memory and idle CPU per agent and task
    Scale(scale::Scale),
    /// Master CPU for commands about one workload, with few and with many agents
    Reads(reads::Reads),
    /// Master memory while tasks and frameworks complete
    Churn(churn::Churn),
    /// Master restart time
    Recovery(recovery::Recovery),
    /// Latencies of the built-in scheduler, with a real agent
    Services(services::Latency),
    /// Start time, memory and idle cost of many services
    ServicesScale(services::Size),
    /// Delay of scheduled runs among many jobs
    Schedules(jobs::Schedules),
    /// Throughput of an array job and of command tasks on a real agent, compared with peers
    Array(array::Array),
    /// Start time of an urgent service on a full cluster
    Preemption(jobs::Preemption),
    /// The same with a long queue
    Queue(queue::Queue),
    /// One member of the journal benchmark
    #[command(hide = true)]
    JournalMember(appends::JournalMember),
    /// One of the masters
    #[command(hide = true)]
    Master(Box<master::Flags>),
}

pub(crate) fn run(benchmark: Benchmark) {
    let runtime = tokio::runtime::Runtime::new().expect("threads");
    runtime.block_on(async {
        // Dropping the future kills the processes that it started.
        tokio::select! {
            () = dispatch(benchmark) => {}
            _ = tokio::signal::ctrl_c() => println!("interrupted"),
        }
    });
}

async fn dispatch(benchmark: Benchmark) {
    match benchmark {
        Benchmark::Launches(launches) => launches.run().await,
        Benchmark::Processes(processes) => processes.run().await,
        Benchmark::Failover(failover) => failover.run().await,
        Benchmark::Journal(appends) => appends.run().await,
        Benchmark::JournalMember(member) => member.run().await,
        Benchmark::State(states) => states.run().await,
        Benchmark::Ui(ui) => ui.run().await,
        Benchmark::Scale(scale) => scale.run().await,
        Benchmark::Reads(reads) => reads.run().await,
        Benchmark::Churn(churn) => churn.run().await,
        Benchmark::Recovery(recovery) => recovery.run().await,
        Benchmark::Services(latency) => latency.run().await,
        Benchmark::ServicesScale(size) => size.run().await,
        Benchmark::Schedules(schedules) => schedules.run().await,
        Benchmark::Array(array) => array.run().await,
        Benchmark::Preemption(preemption) => preemption.run().await,
        Benchmark::Queue(queue) => queue.run().await,
        Benchmark::Master(config) => masters::serve(*config).await,
    }
}

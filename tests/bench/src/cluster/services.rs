//! Measures the built-in scheduler: its latencies with a real agent, and its size with emulated ones.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use crate::cluster::emulation::{Schedulers, join};
use crate::cluster::masters::{Masters, cpu_seconds};
use crate::cluster::processes::Agent;
use crate::cluster::scale::memory;
use crate::cluster::spread::spread;
use crate::cluster::wire::request;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
const IDLE: Duration = Duration::from_secs(15);
/// Definitions per request.
pub(crate) const CHUNK: usize = 500;

#[derive(Debug, Args)]
pub(crate) struct Latency {
    /// The binary that runs the agent
    #[arg(long, default_value = "target/release/mesolith")]
    mesolith: PathBuf,
    #[arg(long, default_value_t = 9)]
    rounds: usize,
}

#[derive(Debug, Args)]
pub(crate) struct Size {
    #[arg(long, default_value_t = 5000)]
    agents: u32,
    #[arg(long, default_value_t = 5000)]
    services: usize,
    /// Instances per service
    #[arg(long, default_value_t = 10)]
    instances: usize,
    /// Also measure the memory of as many tasks of emulated frameworks
    #[arg(long)]
    baseline: bool,
    #[command(flatten)]
    schedulers: Schedulers,
}

impl Latency {
    pub(crate) async fn run(self) {
        let mut masters = Masters::start(3, &[]).await;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let _agent = Agent::start(&self.mesolith, &masters.addresses, dir.path(), 200);
        let (mut created, mut replaced, mut resumed) = (Vec::new(), Vec::new(), Vec::new());
        // The first round waits for the agent, and warms the caches.
        for round in 0..=self.rounds {
            let leading = masters.leader().await;
            let leader = masters.addresses[leading].clone();
            let began = Instant::now();
            change(&leader, "POST", "/v2/apps", &app("web", 3)).await;
            let running = wait_for(&leader, |tasks| tasks.len() == 3).await;
            created.push(elapsed_ms(began));

            let began = Instant::now();
            let victim = running.first().expect("a task");
            change(&leader, "DELETE", &format!("/v2/apps/web/tasks/{victim}"), &Value::Null).await;
            wait_for(&leader, |tasks| !tasks.is_subset(&running)).await;
            replaced.push(elapsed_ms(began));

            resumed.push(fail_over(&mut masters, leading).await);
            if round == 0 {
                (created, replaced, resumed) = Default::default();
            }
        }
        println!("ms from create to 3 running instances: {}", spread(created));
        println!("ms from a kill request to a running replacement: {}", spread(replaced));
        println!(
            "ms from killing the leader to the update's next running task: {}",
            spread(resumed)
        );
    }
}

/// Kills the leader during an update that replaces one instance at a time, and removes the service afterwards.
async fn fail_over(masters: &mut Masters, leading: usize) -> f64 {
    let leader = masters.addresses[leading].clone();
    change(&leader, "PUT", "/v2/apps/web?force=true", &app("web", 40)).await;
    let old = wait_for(&leader, |tasks| tasks.len() == 40).await;
    change(&leader, "POST", "/v2/apps/web/restart?force=true", &Value::Null).await;
    wait_for(&leader, |tasks| !tasks.is_subset(&old)).await;
    let began = Instant::now();
    masters.kill(leading);
    let leader = masters.addresses[masters.leader().await].clone();
    // Includes the tasks that the old leader launched, whatever their state.
    let known = tasks(&leader, "").await;
    wait_for(&leader, |tasks| !tasks.is_subset(&known)).await;
    let resumed = elapsed_ms(began);
    masters.restart(leading);
    change(&leader, "DELETE", "/v2/apps/web", &Value::Null).await;
    while metric(&leader, "services/deployments").await > 0.0 {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    resumed
}

impl Size {
    pub(crate) async fn run(self) {
        let each = self.instances().await;
        if self.baseline {
            let task = self.plain_tasks().await;
            println!("bytes per task of a framework: {task:.0}; difference: {:.0}", each - task);
        }
    }

    /// Returns the leader's memory per running task of other frameworks.
    async fn plain_tasks(&self) -> f64 {
        let masters = Masters::start(3, &[]).await;
        let leading = masters.leader().await;
        let (leader, process) = (&masters.addresses[leading], masters.process(leading));
        let per_agent = (self.services * self.instances) as u64 / u64::from(self.agents);
        let total = (per_agent * u64::from(self.agents)) as f64;
        join(leader, 0..self.agents, per_agent, 0).await;
        let empty = memory(process);
        self.schedulers.emulate(leader);
        while metric(leader, "master/tasks_running").await < total {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        tokio::time::sleep(2 * IDLE).await;
        (memory(process) - empty) / total
    }

    /// Prints the start time and the idle cost of the services. Returns the leader's memory per instance.
    async fn instances(&self) -> f64 {
        let masters = Masters::start(3, &[]).await;
        let leading = masters.leader().await;
        let (leader, process) = (&masters.addresses[leading], masters.process(leading));
        let total = self.services * self.instances;
        join(leader, 0..self.agents, 2 * total as u64 / u64::from(self.agents) + 1, 0).await;
        let (empty, began) = (memory(process), Instant::now());
        let apps: Vec<_> =
            (0..self.services).map(|it| app(&format!("s{it}"), self.instances)).collect();
        for chunk in apps.chunks(CHUNK) {
            change(leader, "PUT", "/v2/apps", &chunk.into()).await;
        }
        while metric(leader, "master/tasks_running").await < total as f64 {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        println!("{total} instances run after {:.1} s", began.elapsed().as_secs_f64());
        tokio::time::sleep(IDLE).await;
        let (index, cpu) = (metric(leader, "journal/last_index").await, cpu_seconds(process));
        tokio::time::sleep(IDLE).await;
        let share = (cpu_seconds(process) - cpu) / IDLE.as_secs_f64();
        let each = (memory(process) - empty) / total as f64;
        println!("bytes of leader memory per instance, with its task: {each:.0}");
        println!(
            "idle: {} new entries, {} offers, {:.1} % of one CPU",
            metric(leader, "journal/last_index").await - index,
            metric(leader, "master/outstanding_offers").await,
            share * 100.0
        );
        each
    }
}

pub(crate) fn app(id: &str, instances: usize) -> Value {
    json!({
        "id": id, "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32, "instances": instances, "portDefinitions": [],
        "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0},
        "mesolith": {"minimumReadySeconds": 0},
    })
}

/// Sends a change, and retries while the cluster is not ready for it.
pub(crate) async fn change(leader: &str, method: &str, path: &str, body: &Value) {
    loop {
        match request(leader, (method, path), body).await {
            Some((200..300, _)) => return,
            Some((status @ ..500, response)) => panic!("{method} {path}: {status} {response}"),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

pub(crate) async fn read(leader: &str, path: &str) -> Value {
    loop {
        if let Some((200, body)) = request(leader, ("GET", path), &Value::Null).await {
            return body;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) async fn metric(leader: &str, name: &str) -> f64 {
    read(leader, "/metrics/snapshot").await[name].as_f64().expect("a metric")
}

async fn tasks(leader: &str, query: &str) -> BTreeSet<String> {
    let body = read(leader, &format!("/v2/tasks{query}")).await;
    let tasks = body["tasks"].as_array().into_iter().flatten();
    tasks.filter_map(|task| task["id"].as_str().map(str::to_owned)).collect()
}

/// Waits until the ids of the running tasks meet a condition, and returns them.
async fn wait_for(leader: &str, condition: impl Fn(&BTreeSet<String>) -> bool) -> BTreeSet<String> {
    loop {
        let running = tasks(leader, "?status=running").await;
        if condition(&running) {
            return running;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) fn elapsed_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}

//! Measures how soon an urgent service runs on a full cluster with a long queue.

use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use crate::cluster::emulation::join;
use crate::cluster::jobs::{JOBS, define, job};
use crate::cluster::masters::Masters;
use crate::cluster::services::{app, change, elapsed_ms, metric, read};
use crate::cluster::spread::spread;

const TASKS_PER_AGENT: u32 = 4;
/// The number of concurrent submissions.
const CLIENTS: usize = 64;

#[derive(Debug, Args)]
pub(crate) struct Queue {
    #[arg(long, default_value_t = 5000)]
    agents: u32,
    /// Runs that wait
    #[arg(long, default_value_t = 100_000)]
    runs: usize,
    /// Jobs that they belong to
    #[arg(long, default_value_t = 10_000)]
    jobs: usize,
    /// Different amounts of memory among the jobs
    #[arg(long, default_value_t = 100)]
    sizes: usize,
    #[arg(long, default_value_t = 3)]
    masters: usize,
}

impl Queue {
    pub(crate) async fn run(self) {
        let masters = Masters::start(self.masters, &[]).await;
        let leader = &masters.addresses[masters.leader().await];
        let began = Instant::now();
        self.fill(leader).await;
        println!("s to fill {} agents: {:.1}", self.agents, began.elapsed().as_secs_f64());
        let began = Instant::now();
        self.submit(leader).await;
        println!("s to submit {} runs: {:.1}", self.runs, began.elapsed().as_secs_f64());
        let mut rounds = Vec::new();
        // Together they span a periodic search.
        for round in 0..15 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let (mut urgent, began) = (app(&format!("urgent-{round}"), 1), Instant::now());
            urgent["mesolith"]["priority"] = 1.into();
            change(leader, "POST", "/v2/apps", &urgent).await;
            let path = format!("/api/workloads/services/urgent-{round}");
            while read(leader, &path).await["serving"] != 1 {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            rounds.push(elapsed_ms(began));
        }
        println!("ms from creating an urgent service to its running task: {}", spread(rounds));
        let began = Instant::now();
        let total = read(leader, "/api/workloads/queue").await["total"].take();
        println!("ms to list the queue of {total} entries: {:.0}", elapsed_ms(began));
    }

    async fn fill(&self, leader: &str) {
        join(leader, 0..self.agents, TASKS_PER_AGENT.into(), 0).await;
        let (mut filler, tasks) = (job("filler"), self.agents * TASKS_PER_AGENT);
        filler["mesolith"] = json!({"role": "batch", "count": tasks});
        define(leader, &[filler]).await;
        change(leader, "PUT", "/api/workloads/preemption/roles/batch", &Value::Null).await;
        change(leader, "POST", &format!("{JOBS}/filler/start"), &Value::Null).await;
        while metric(leader, "master/tasks_running").await < f64::from(tasks) {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    async fn submit(&self, leader: &str) {
        let definition = |number: usize| {
            let mut job = job(&format!("queued-{number}"));
            job["mem"] = (32.0 + (number % self.sizes) as f64 / 100.0).into();
            job["mesolith"] = json!({"role": "batch", "overlap": "allow"});
            job
        };
        define(leader, &(0..self.jobs).map(definition).collect::<Vec<_>>()).await;
        let mut clients = tokio::task::JoinSet::new();
        for client in 0..CLIENTS {
            let (leader, runs, jobs) = (leader.to_owned(), self.runs, self.jobs);
            clients.spawn(async move {
                for run in (client..runs).step_by(CLIENTS) {
                    let path = format!("{JOBS}/queued-{}/start", run % jobs);
                    change(&leader, "POST", &path, &Value::Null).await;
                }
            });
        }
        clients.join_all().await;
    }
}

//! Measures the built-in scheduler's jobs and preemption.

use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use serde_json::{Value, json};

use crate::cluster::emulation::join;
use crate::cluster::masters::Masters;
use crate::cluster::services::{CHUNK, app, change, elapsed_ms, metric, read};
use crate::cluster::spread::{quantile, spread};

pub(crate) const JOBS: &str = "/v1/scheduler/mesolith/jobs";
/// The time between the definition of a job and its slot.
const NOTICE: Duration = Duration::from_secs(5);
const LONE_RUNS: u32 = 100;
/// Not a multiple of the leader's tick.
const LONE_INTERVAL: Duration = Duration::from_millis(213);

#[derive(Debug, Args)]
pub(crate) struct Schedules {
    /// Jobs that are defined, but not due
    #[arg(long, default_value_t = 10_000)]
    schedules: usize,
    /// Jobs that are due together
    #[arg(long, default_value_t = 1000)]
    together: usize,
}

#[derive(Debug, Args)]
pub(crate) struct Preemption {
    #[arg(long, default_value_t = 5000)]
    agents: u32,
}

pub(crate) fn job(name: &str) -> Value {
    json!({"name": name, "command": "true", "cpus": 0.1, "mem": 32, "disk": 0})
}

fn scheduled(name: &str, schedule: &str) -> Value {
    let mut job = job(name);
    job["schedule"] = schedule.into();
    job
}

fn once(name: &str, at: SystemTime) -> Value {
    scheduled(name, &format!("R1/{}/P1D", humantime::format_rfc3339_millis(at)))
}

pub(crate) async fn define(leader: &str, jobs: &[Value]) {
    for chunk in jobs.chunks(CHUNK) {
        change(leader, "PUT", JOBS, &chunk.into()).await;
    }
}

/// Returns the delay from each job's slot to the end of its task on an emulated agent, which takes no time.
pub(crate) async fn delays(leader: &str, jobs: &[Value]) -> Vec<f64> {
    let mut delays = Vec::new();
    for job in jobs {
        let path = format!("{JOBS}/{}", job["name"].as_str().expect("a name"));
        loop {
            let shown = read(leader, &path).await;
            let run = &shown["runs"][0];
            let time = |field: &str| humantime::parse_rfc3339(run[field].as_str()?).ok();
            if let Some((due, ended)) = time("due").zip(time("endedAt")) {
                delays.push(ended.duration_since(due).unwrap_or_default().as_secs_f64() * 1000.0);
                break;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
    delays
}

impl Schedules {
    pub(crate) async fn run(self) {
        let masters = Masters::start(3, &[]).await;
        let leader = &masters.addresses[masters.leader().await];
        join(leader, 0..100, self.together as u64, u64::MAX).await;
        let idle: Vec<_> =
            (0..self.schedules).map(|it| scheduled(&format!("idle-{it}"), "0 0 29 2 *")).collect();
        define(leader, &idle).await;
        let start = SystemTime::now() + NOTICE;
        let lone: Vec<_> = (0..LONE_RUNS)
            .map(|it| once(&format!("lone-{it}"), start + LONE_INTERVAL * it))
            .collect();
        define(leader, &lone).await;
        let mut found = delays(leader, &lone).await;
        let [half, most] = [0.5, 0.99].map(|part| quantile(&mut found, part));
        println!(
            "ms from its slot to the end of a lone run: half within {half:.0}, 99 % within {most:.0}"
        );
        let start = SystemTime::now() + NOTICE;
        let together: Vec<_> =
            (0..self.together).map(|it| once(&format!("together-{it}"), start)).collect();
        define(leader, &together).await;
        let last = quantile(&mut delays(leader, &together).await, 1.0);
        println!("ms until {} runs that were due together have ended: {last:.0}", self.together);
    }
}

impl Preemption {
    pub(crate) async fn run(self) {
        const TASKS_PER_AGENT: u32 = 4;
        let masters = Masters::start(3, &[]).await;
        let leader = &masters.addresses[masters.leader().await];
        join(leader, 0..self.agents, TASKS_PER_AGENT.into(), 0).await;
        let mut filler = job("filler");
        filler["mesolith"] = json!({"role": "batch", "count": self.agents * TASKS_PER_AGENT});
        define(leader, &[filler]).await;
        change(leader, "PUT", "/v2/mesolith/preemption/roles/batch", &Value::Null).await;
        change(leader, "POST", &format!("{JOBS}/filler/start"), &Value::Null).await;
        while metric(leader, "master/tasks_running").await
            < f64::from(self.agents * TASKS_PER_AGENT)
        {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let mut rounds = Vec::new();
        for round in 0..9 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let (mut urgent, began) = (app(&format!("urgent-{round}"), 1), Instant::now());
            urgent["mesolith"]["priority"] = 1.into();
            change(leader, "POST", "/v2/apps", &urgent).await;
            while read(leader, &format!("/v2/mesolith/services/urgent-{round}")).await["serving"]
                != 1
            {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            rounds.push(elapsed_ms(began));
        }
        println!(
            "ms from creating an urgent service on a full cluster to its running task: {}",
            spread(rounds)
        );
    }
}

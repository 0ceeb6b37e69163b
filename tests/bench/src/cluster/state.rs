//! Measures state requests on a large cluster, and their effect on launch throughput.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use http_body_util::BodyExt;
use tokio::task::JoinSet;

use crate::cluster::emulation::join;
use crate::cluster::masters::Masters;
use crate::cluster::population::Population;
use crate::cluster::scheduler::Progress;
use crate::cluster::spread::{spread, sync_ms};
use crate::cluster::wire::Connection;

/// Additional agents with short-lived tasks, and the task capacity of each.
const BUSY: (u32, u64) = (40, 100);
/// The requests: name, method and path, body, and response type.
const REQUESTS: [(&str, (&str, &str), &str, &str); 3] = [
    ("/state", ("GET", "/state"), "", "application/json"),
    ("GET_STATE, JSON", OPERATOR, GET_STATE, "application/json"),
    ("GET_STATE, protobuf", OPERATOR, GET_STATE, "application/x-protobuf"),
];
const OPERATOR: (&str, &str) = ("POST", "/api/v1");
const GET_STATE: &str = r#"{"type":"GET_STATE"}"#;

#[derive(Debug, Args)]
pub(crate) struct States {
    #[command(flatten)]
    population: Population,
    /// Number of clients that poll
    #[arg(long, default_value_t = 20)]
    pollers: usize,
    /// Seconds between the requests of one poller
    #[arg(long, default_value_t = 0.0)]
    poll_interval: f64,
    /// Number of alternating rounds
    #[arg(long, default_value_t = 11)]
    rounds: usize,
    /// Seconds per round of task launches
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
}

impl States {
    pub(crate) async fn run(self) {
        let masters = Masters::start(3, &self.population.flags()).await;
        let leader = masters.addresses[masters.leader().await].clone();
        self.population.join(&leader).await;
        let progress = self.population.launch(&leader).await;
        assert_eq!(count_tasks(&leader).await, self.population.tasks(), "tasks in /state");
        println!("{} agents, {} tasks", self.population.agents, self.population.tasks());
        for request in REQUESTS {
            let mut connection = Connection::open(&leader).await.expect("a master");
            let (mut times, mut bytes) = (Vec::new(), 0);
            for _ in 0..self.rounds {
                let began = Instant::now();
                bytes = response_bytes(&mut connection, request).await;
                times.push(began.elapsed().as_secs_f64() * 1000.0);
            }
            let (first, megabytes) = (times[0], bytes as f64 / 1e6);
            println!("{}: {} ms, first {first:.0} ms, {megabytes:.0} MB", request.0, spread(times));
        }
        let (agents, capacity) = BUSY;
        join(&leader, self.population.agents..self.population.agents + agents, capacity, u64::MAX)
            .await;
        self.poll(&leader, &progress).await;
    }

    /// Compares launch throughput with and without pollers.
    async fn poll(&self, leader: &str, progress: &Arc<Progress>) {
        let round = Duration::from_secs_f64(self.seconds);
        let (mut alone, mut with_pollers, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        let (mut times, mut syncs) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            syncs.push(sync_ms());
            let rate = progress.rate(round).await;
            alone.push(rate);
            let until = Instant::now() + round;
            let polling: JoinSet<_> = (0..self.pollers)
                .map(|_| {
                    poll(leader.to_owned(), until, Duration::from_secs_f64(self.poll_interval))
                })
                .collect();
            let slowed = progress.rate(round).await;
            with_pollers.push(slowed);
            ratios.push(100.0 * slowed / rate);
            times.extend(polling.join_all().await.concat());
        }
        let (first_bytes, times) = times.into_iter().unzip();
        println!("{} pollers of /state: {} ms each", self.pollers, spread(times));
        println!("  ms until the first byte of the body: {}", spread(first_bytes));
        println!("tasks a second: {} without them, {} with", spread(alone), spread(with_pollers));
        println!("  that is {} % as many", spread(ratios));
        println!("ms of one fdatasync meanwhile: {}", spread(syncs));
    }
}

/// Polls until `until` and returns the milliseconds until the first and the last byte of each response.
async fn poll(leader: String, until: Instant, interval: Duration) -> Vec<(f64, f64)> {
    let mut connection = Connection::open(&leader).await.expect("a master");
    let mut times = Vec::new();
    while Instant::now() < until {
        let began = Instant::now();
        let response = connection.send(("GET", "/state"), &[], Vec::new()).await;
        let mut body = response.filter(|it| it.status() == 200).expect("a response").into_body();
        let mut first = None;
        while let Some(frame) = body.frame().await {
            frame.expect("the whole body");
            first.get_or_insert_with(|| began.elapsed().as_secs_f64() * 1000.0);
        }
        times.push((first.expect("a body"), began.elapsed().as_secs_f64() * 1000.0));
        tokio::time::sleep_until(until.min(began + interval).into()).await;
    }
    times
}

/// Sends a request and returns the size of the response.
async fn response_bytes(
    connection: &mut Connection,
    request: (&str, (&str, &str), &str, &str),
) -> usize {
    let (what, target, body, accept) = request;
    let headers = [("content-type", "application/json"), ("accept", accept)];
    let response = connection.fetch(target, &headers, body.into()).await;
    response.filter(|it| it.0 == 200).unwrap_or_else(|| panic!("no response to {what}")).1
}

/// Counts the tasks in `/state`. Each has one `statuses` key, and nothing else has.
async fn count_tasks(leader: &str) -> u64 {
    let mut connection = Connection::open(leader).await.expect("a master");
    let response = connection.send(("GET", "/state"), &[], Vec::new()).await.expect("a response");
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    str::from_utf8(&body).expect("JSON").matches(r#""statuses":"#).count() as u64
}

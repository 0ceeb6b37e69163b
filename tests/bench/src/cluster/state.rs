//! Measures state requests on a large cluster, and their effect on launch throughput.

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use http_body_util::BodyExt;
use tokio::task::JoinSet;

use crate::cluster::crowd::Crowd;
use crate::cluster::masters::Masters;
use crate::cluster::players::join;
use crate::cluster::scheduler::Seen;
use crate::cluster::spread::{spread, sync_ms};
use crate::cluster::wire::Line;

/// Agents beside the others whose tasks come and go, and for how many each has room.
const BUSY: (u32, u64) = (40, 100);
/// What is asked: a name for it, method and path, the body and the type of the answer.
const QUESTIONS: [(&str, (&str, &str), &str, &str); 3] = [
    ("/state", ("GET", "/state"), "", "application/json"),
    ("GET_STATE, JSON", OPERATOR, GET_STATE, "application/json"),
    ("GET_STATE, protobuf", OPERATOR, GET_STATE, "application/x-protobuf"),
];
const OPERATOR: (&str, &str) = ("POST", "/api/v1");
const GET_STATE: &str = r#"{"type":"GET_STATE"}"#;

#[derive(Debug, Args)]
pub(crate) struct States {
    #[command(flatten)]
    crowd: Crowd,
    /// Those who ask again and again
    #[arg(long, default_value_t = 20)]
    pollers: usize,
    /// Seconds between the requests of one poller
    #[arg(long, default_value_t = 0.0)]
    poll_interval: f64,
    /// Rounds of each, in turns
    #[arg(long, default_value_t = 11)]
    rounds: usize,
    /// Seconds of a round in which tasks come and go
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
}

impl States {
    pub(crate) async fn run(self) {
        let masters = Masters::start(3, &self.crowd.flags()).await;
        let leader = masters.addresses[masters.leader().await].clone();
        self.crowd.join(&leader).await;
        let seen = self.crowd.launch(&leader).await;
        assert_eq!(count_tasks(&leader).await, self.crowd.tasks(), "tasks in /state");
        println!("{} agents, {} tasks", self.crowd.agents, self.crowd.tasks());
        for question in QUESTIONS {
            let mut line = Line::open(&leader).await.expect("a master");
            let (mut times, mut bytes) = (Vec::new(), 0);
            for _ in 0..self.rounds {
                let began = Instant::now();
                bytes = ask(&mut line, question).await;
                times.push(began.elapsed().as_secs_f64() * 1000.0);
            }
            let (first, megabytes) = (times[0], bytes as f64 / 1e6);
            println!(
                "{}: {} ms, first {first:.0} ms, {megabytes:.0} MB",
                question.0,
                spread(times)
            );
        }
        let (agents, room) = BUSY;
        join(&leader, self.crowd.agents..self.crowd.agents + agents, room, u64::MAX).await;
        self.poll(&leader, &seen).await;
    }

    /// Tasks that come and go, without pollers and with them.
    async fn poll(&self, leader: &str, seen: &Arc<Seen>) {
        let round = Duration::from_secs_f64(self.seconds);
        let (mut alone, mut beside, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        let (mut times, mut syncs) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            syncs.push(sync_ms());
            let rate = seen.rate(round).await;
            alone.push(rate);
            let until = Instant::now() + round;
            let polling: JoinSet<_> = (0..self.pollers)
                .map(|_| {
                    poll(leader.to_owned(), until, Duration::from_secs_f64(self.poll_interval))
                })
                .collect();
            let slowed = seen.rate(round).await;
            beside.push(slowed);
            ratios.push(100.0 * slowed / rate);
            times.extend(polling.join_all().await.concat());
        }
        println!("{} pollers of /state: {} ms each", self.pollers, spread(times));
        println!("tasks a second: {} without them, {} with", spread(alone), spread(beside));
        println!("  that is {} % as many", spread(ratios));
        println!("ms of one fdatasync meanwhile: {}", spread(syncs));
    }
}

/// Asks until then, and tells how many milliseconds each answer took.
async fn poll(leader: String, until: Instant, interval: Duration) -> Vec<f64> {
    let mut line = Line::open(&leader).await.expect("a master");
    let mut times = Vec::new();
    while Instant::now() < until {
        let began = Instant::now();
        ask(&mut line, QUESTIONS[0]).await;
        times.push(began.elapsed().as_secs_f64() * 1000.0);
        tokio::time::sleep_until(until.min(began + interval).into()).await;
    }
    times
}

/// How many bytes the answer has.
async fn ask(line: &mut Line, question: (&str, (&str, &str), &str, &str)) -> usize {
    let (what, target, body, accept) = question;
    let headers = [("content-type", "application/json"), ("accept", accept)];
    let answer = line.fetch(target, &headers, body.into()).await;
    answer.filter(|it| it.0 == 200).unwrap_or_else(|| panic!("no answer to {what}")).1
}

/// Counts the tasks in `/state`. Each has one `statuses` key, and nothing else has.
async fn count_tasks(leader: &str) -> u64 {
    let mut line = Line::open(leader).await.expect("a master");
    let response = line.send(("GET", "/state"), &[], Vec::new()).await.expect("a response");
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    str::from_utf8(&body).expect("JSON").matches(r#""statuses":"#).count() as u64
}

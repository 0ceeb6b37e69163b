//! Measures the web UI's API on a large emulated cluster, and what open browsers cost the leader.

use std::time::{Duration, Instant};

use clap::Args;
use tokio::task::JoinSet;

use crate::cluster::emulation::join;
use crate::cluster::masters::Masters;
use crate::cluster::population::Population;
use crate::cluster::spread::spread;
use crate::cluster::wire::Connection;

/// The front end's polling interval.
const POLL: Duration = Duration::from_secs(2);
const EVERY_PAGE: [&str; 2] = ["status", "timeline"];
const OVERVIEW: [&str; 3] = ["summary", "quorum", "tasks?phase=failed&sort=-updated&limit=6"];
const TABLES: [&str; 6] = [
    "tasks?sort=-launched",
    "tasks?sort=name",
    "tasks?sort=-launched&search=123",
    "agents?sort=hostname",
    "frameworks?sort=-share",
    "roles?search=",
];

#[derive(Debug, Args)]
pub(crate) struct Ui {
    #[command(flatten)]
    population: Population,
    #[arg(long, default_value_t = 3)]
    masters: usize,
    #[arg(long, default_value_t = 20)]
    browsers: u32,
    /// Rounds of four seconds that compare launch throughput with and without browsers
    #[arg(long, default_value_t = 32)]
    rounds: usize,
}

impl Ui {
    pub(crate) async fn run(self) {
        let masters = Masters::start(self.masters, &self.population.flags()).await;
        let leader = masters.addresses[masters.leader().await].clone();
        self.population.join(&leader).await;
        let progress = self.population.launch(&leader).await;
        println!("{} agents, {} tasks", self.population.agents, self.population.tasks());
        latencies(&mut Connection::open(&leader).await.expect("a master")).await;

        join(&leader, self.population.agents..self.population.agents + 40, 100, u64::MAX).await;
        progress.rate(POLL).await;
        let (mut without, mut with) = (Vec::new(), Vec::new());
        for period in 0..2 * self.rounds {
            // The Thue-Morse order. Plain alternation falls into step with segment compression.
            if period.count_ones().is_multiple_of(2) {
                without.push(progress.rate(POLL).await);
                continue;
            }
            let browse =
                |number: u32| poll(leader.clone(), number as usize, POLL * number / self.browsers);
            let browsers: JoinSet<_> = (0..self.browsers).map(browse).collect();
            with.push(progress.rate(POLL).await);
            browsers.join_all().await;
        }
        let ((base, base_error), (rate, error)) = (mean(&without), mean(&with));
        let [percent, error] = [rate, error.hypot(base_error)].map(|it| 100.0 * it / base);
        println!("tasks a second without browsers: {}", spread(without));
        println!(
            "with {} browsers: {percent:.0} % of that, standard error {error:.0}",
            self.browsers
        );
    }
}

/// Returns the mean and its standard error.
fn mean(values: &[f64]) -> (f64, f64) {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let squares: f64 = values.iter().map(|it| (it - mean).powi(2)).sum();
    (mean, (squares / (count - 1.0) / count).sqrt())
}

async fn latencies(connection: &mut Connection) {
    let mut first = 0.0;
    for asset in ["/", "/ui/app.js", "/ui/app.css"] {
        first += get_ms(connection, asset).await;
    }
    for query in EVERY_PAGE.iter().chain(&OVERVIEW) {
        first += get_ms(connection, &format!("/ui/api/{query}")).await;
    }
    println!("all requests of the first view, in sequence: {first:.1} ms");
    for table in TABLES {
        let mut times = Vec::new();
        // Each offset misses the response cache.
        for offset in 0..11 {
            times.push(get_ms(connection, &format!("/ui/api/{table}&offset={offset}")).await);
        }
        println!("{table}: {} ms", spread(times));
    }
    let health = connection.send(("GET", "/health"), &[], Vec::new()).await.expect("a response");
    let newest: u64 =
        health.headers()["mesolith-index"].to_str().expect("text").parse().expect("an index");
    let mut times = Vec::new();
    // Backward, so that no jump can start from a cached state.
    for percent in [99, 90, 80, 70, 60] {
        times.push(
            get_ms(connection, &format!("/ui/api/{}&at={}", TABLES[0], newest * percent / 100))
                .await,
        );
    }
    println!("a jump in time: {} ms", spread(times));
}

/// Sends the requests of one browser for one polling interval.
async fn poll(leader: String, number: usize, delay: Duration) {
    tokio::time::sleep(delay).await;
    let mut connection = Connection::open(&leader).await.expect("a master");
    let table = TABLES.get(number % (TABLES.len() + 1));
    for query in EVERY_PAGE.iter().chain(table.map_or(&OVERVIEW[..], std::slice::from_ref)) {
        get_ms(&mut connection, &format!("/ui/api/{query}")).await;
    }
}

async fn get_ms(connection: &mut Connection, path: &str) -> f64 {
    let began = Instant::now();
    let status = connection.status(("GET", path), &[("accept-encoding", "gzip")], Vec::new()).await;
    assert_eq!(status, Some(200), "{path}");
    began.elapsed().as_secs_f64() * 1000.0
}

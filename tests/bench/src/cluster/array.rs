//! Measures an array job of `true` on a real agent, in rounds that alternate with `HyperQueue` and a bare spawn.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use crate::cluster::jobs::{JOBS, define, delays, job};
use crate::cluster::masters::Masters;
use crate::cluster::processes::Agent;
use crate::cluster::scale::memory;
use crate::cluster::services::{change, metric, read};
use crate::cluster::spread::spread;

#[derive(Debug, Args)]
pub(crate) struct Array {
    /// The binary that runs the agent, which also reads `MESOS_ISOLATION`
    #[arg(long, default_value = "target/release/mesolith")]
    mesolith: PathBuf,
    /// A Python with the `hyperqueue` package; without it, that peer is left out
    #[arg(long)]
    python: Option<PathBuf>,
    #[arg(long, default_value_t = 10_000)]
    count: usize,
    #[arg(long, default_value_t = 16)]
    parallelism: u64,
    #[arg(long, default_value_t = 1)]
    masters: usize,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

impl Array {
    pub(crate) async fn run(self) {
        let (mut own, mut peer, mut bare) = (Vec::new(), Vec::new(), Vec::new());
        let rate = |seconds: f64| self.count as f64 / seconds;
        for _ in 0..self.rounds {
            own.push(rate(self.mesolith().await));
            peer.extend(self.hyperqueue().map(rate));
            bare.push(rate(self.bare_spawn()));
        }
        let ratios: Vec<f64> = own.iter().zip(&peer).map(|(own, peer)| own / peer).collect();
        println!("tasks a second: {}", spread(own));
        println!("with a bare spawn: {}", spread(bare));
        if !peer.is_empty() {
            println!("on HyperQueue: {}; ratios: {ratios:.2?}", spread(peer));
        }
    }

    async fn mesolith(&self) -> f64 {
        let masters = Masters::start(self.masters, &[]).await;
        let leader = &masters.addresses[masters.leader().await];
        let dir = tempfile::tempdir().expect("a temporary directory");
        let agent = Agent::start(&self.mesolith, &masters.addresses, dir.path(), self.parallelism);
        while metric(leader, "master/slaves_active").await < 1.0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let mut array = job("array");
        (array["shell"], array["mesolith"]) = (false.into(), json!({"count": self.count}));
        let jobs = [array];
        define(leader, &jobs).await;
        change(leader, "POST", &format!("{JOBS}/array/start"), &Value::Null).await;
        let seconds = delays(leader, &jobs).await[0] / 1000.0;
        assert_eq!(read(leader, &format!("{JOBS}/array")).await["successes"], 1);
        println!("agent memory afterwards: {:.0} MB", memory(agent.process()) / 1e6);
        seconds
    }

    fn hyperqueue(&self) -> Option<f64> {
        let mut command = Command::new(self.python.as_ref()?);
        command.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/hyperqueue_array.py")]);
        command.args([self.count.to_string(), self.parallelism.to_string()]);
        let output = command.stdin(Stdio::null()).output().expect("Python runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let printed = String::from_utf8_lossy(&output.stdout);
        Some(printed.lines().last().and_then(|it| it.parse().ok()).expect("a number of seconds"))
    }

    fn bare_spawn(&self) -> f64 {
        let script = format!("seq {} | xargs -n1 -P{} true", self.count, self.parallelism);
        let began = Instant::now();
        assert!(Command::new("sh").args(["-c", &script]).status().expect("a shell").success());
        began.elapsed().as_secs_f64()
    }
}

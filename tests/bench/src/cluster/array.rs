//! Measures `true` tasks per second on one real agent, in rounds that alternate with `HyperQueue`, Mesos and a bare spawn.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use futures::FutureExt;
use serde_json::{Value, json};

use crate::cluster::jobs::{JOBS, define, delays, job};
use crate::cluster::masters::Masters;
use crate::cluster::mesos::Mesos;
use crate::cluster::processes::Agent;
use crate::cluster::scheduler::{Progress, emulate};
use crate::cluster::services::{change, metric, read};
use crate::cluster::spread::spread;

const PEER: &str = "HyperQueue";
/// Mesos runs this many times fewer tasks, so that its rounds take no longer.
const MESOS_DIVISOR: u64 = 20;
/// With the default interval of one second, Mesos's agent is idle for part of the time.
const MESOS_TUNING: &[&str] = &["--allocation_interval=10ms"];
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Args)]
pub(crate) struct Array {
    /// The binary that runs the agent, which also reads `MESOS_ISOLATION`
    #[arg(long, default_value = "target/release/mesolith")]
    mesolith: PathBuf,
    /// A Python with the `hyperqueue` package; without it, that peer is left out
    #[arg(long)]
    python: Option<PathBuf>,
    #[arg(long, default_value_t = 10_000)]
    count: u64,
    /// Concurrent tasks of every system
    #[arg(long, default_value_t = 16)]
    parallelism: u64,
    /// Masters of the quorum
    #[arg(long, default_value_t = 3)]
    masters: usize,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

impl Array {
    pub(crate) async fn run(self) {
        // Nothing is deleted until the end: some filesystems create files slowly after mass deletions.
        let files = tempfile::tempdir().expect("a temporary directory");
        fs::set_permissions(files.path(), Permissions::from_mode(0o755)).expect("its owner");
        let mut rates = BTreeMap::<_, Vec<f64>>::new();
        for round in 0..self.rounds {
            let dir = |name: &str| files.path().join(format!("{name}-{round}"));
            let results = [
                (PEER, self.hyperqueue(&dir("hyperqueue"))),
                ("array job", Some(self.array_job(&dir("array")).await)),
                ("command tasks", Some(self.command_tasks(&dir("commands")).await)),
                ("command tasks on Mesos", self.mesos(&dir("mesos"), &[]).await),
                ("command tasks on tuned Mesos", self.mesos(&dir("tuned"), MESOS_TUNING).await),
                ("xargs", Some(self.bare_spawn())),
            ];
            for (name, rate) in results {
                rates.entry(name).or_default().extend(rate);
            }
        }
        for (name, own) in rates.iter().filter(|(_, own)| !own.is_empty()) {
            let ratios: Vec<_> =
                own.iter().zip(&rates[PEER]).map(|(own, peer)| own / peer).collect();
            println!(
                "{name}: {} tasks a second; ratios to {PEER}: {ratios:.2?}",
                spread(own.clone())
            );
        }
    }

    async fn array_job(&self, dir: &Path) -> f64 {
        let masters = Masters::start(self.masters, &[]).await;
        let leader = &masters.addresses[masters.leader().await];
        let _agent = Agent::start(&self.mesolith, &masters.addresses, dir, self.parallelism);
        while metric(leader, "master/slaves_active").await < 1.0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let mut array = job("array");
        (array["shell"], array["mesolith"]) = (false.into(), json!({"count": self.count}));
        let jobs = [array];
        define(leader, &jobs).await;
        change(leader, "POST", &format!("{JOBS}/array/start"), &Value::Null).await;
        let seconds = delays(leader, &jobs).await[0] / 1000.0;
        assert_eq!(read(leader, &format!("{JOBS}/array")).await["successes"], 1);
        self.count as f64 / seconds
    }

    async fn command_tasks(&self, dir: &Path) -> f64 {
        let masters = Masters::start(self.masters, &[]).await;
        let _agent = Agent::start(&self.mesolith, &masters.addresses, dir, self.parallelism);
        run_framework(&masters.addresses[masters.leader().await], self.count).await
    }

    async fn mesos(&self, dir: &Path, flags: &[&str]) -> Option<f64> {
        let mesos = Mesos::start(dir, self.parallelism, flags).await?;
        Some(run_framework(&mesos.address, self.count.div_ceil(MESOS_DIVISOR)).await)
    }

    fn hyperqueue(&self, dir: &Path) -> Option<f64> {
        let mut command = Command::new(self.python.as_ref()?);
        command.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/hyperqueue_array.py")]);
        command.args([self.count.to_string(), self.parallelism.to_string()]).arg(dir);
        let output = command.stdin(Stdio::null()).output().expect("Python runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let printed = String::from_utf8_lossy(&output.stdout);
        let seconds: Option<f64> = printed.lines().last().and_then(|it| it.parse().ok());
        Some(self.count as f64 / seconds.expect("a number of seconds"))
    }

    fn bare_spawn(&self) -> f64 {
        let script = format!("seq {} | xargs -n1 -P{} true", self.count, self.parallelism);
        let began = Instant::now();
        assert!(Command::new("sh").args(["-c", &script]).status().expect("a shell").success());
        self.count as f64 / began.elapsed().as_secs_f64()
    }
}

/// Runs `count` command tasks, and returns their rate from the first ACCEPT to the last acknowledgement.
async fn run_framework(master: &str, count: u64) -> f64 {
    let progress = Arc::new(Progress::default());
    let framework = emulate(master.to_owned(), "bench".to_owned(), (1, count), progress.clone());
    let mut framework = tokio::spawn(framework).fuse();
    while progress.ended.load(Ordering::Relaxed) < count {
        if let Ok(ended) = tokio::time::timeout(POLL_INTERVAL, &mut framework).await {
            ended.expect("the framework does not panic");
        }
    }
    count as f64 / progress.first_accept.get().expect("tasks have run").elapsed().as_secs_f64()
}

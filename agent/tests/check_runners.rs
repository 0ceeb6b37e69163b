//! Tests of repeated command checks, which reuse their runner. Requires root, cgroups and busybox-static.

use std::fs;
use std::time::Duration;

use agent_sys::process;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::v1;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::{in_container, sandbox};
use crate::support::{AgentProcess, FakeMaster, Received, cgroups, connected, poll, task};

/// Appends one line with the settings of its shell to a file in the sandbox.
const DESCRIBE: &str = "echo $(cd /proc/$$; busybox grep -E '^(Uid|Gid|Groups|Cap|NoNew|Seccomp|SigIgn)' status; \
     for kind in ns/*; do busybox readlink $kind; done; busybox cat limits oom_score_adj cgroup) >> $MESOS_SANDBOX/";

struct Host {
    master: FakeMaster,
    agent: AgentProcess,
    work: TempDir,
    _images: TempDir,
}

impl Host {
    async fn start() -> Option<Self> {
        if !busybox::is_available(&[BUSYBOX]) || !cgroups::is_available() {
            return None;
        }
        let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        busybox::save_with(&json!({ "WorkingDir": "/work" }), &images.path().join("tiny:1.tar"));
        let registry = format!("--docker_registry={}", images.path().display());
        let isolation = "--isolation=cgroups/cpu,cgroups/mem,filesystem/linux,namespaces/pid";
        let flags = ["--containerizers=docker,mesos", isolation, &registry];
        let (master, agent) = connected(work.path(), &flags).await;
        Some(Self { master, agent, work, _images: images })
    }

    /// Launches a task that runs `setup` and sleeps, with a health check that never kills it.
    async fn launch(&self, id: &str, container: &Value, setup: &str, script: &str) {
        let check = json!({
            "type": "COMMAND", "command": { "value": script }, "consecutive_failures": 1000,
            "delay_seconds": 0, "interval_seconds": 0, "grace_period_seconds": 0, "timeout_seconds": 15,
        });
        let program = format!("{setup}; exec busybox sleep 1000");
        let mut checked = in_container(task(id, &program), container);
        checked.health_check =
            Some(protocol::json::from_slice(check.to_string().as_bytes()).expect("a check"));
        self.master.launch(checked).await;
        self.master.wait_state(id, TaskRunning).await;
    }

    /// Waits until `accept` returns a value for the complete lines of a sandbox file.
    fn read<T>(&self, id: &str, file: &str, accept: impl Fn(&[&str]) -> Option<T>) -> T {
        poll(file, || {
            let text = fs::read_to_string(sandbox(self.work.path(), id).join(file)).ok()?;
            accept(&text.rsplit_once('\n')?.0.lines().collect::<Vec<_>>())
        })
    }

    /// Waits until a runner other than `earlier` has repeated [`DESCRIBE`], and returns its PID.
    fn reused_runner(&self, id: &str, earlier: i32) -> i32 {
        self.read(id, "checks", |lines| {
            let [.., before, last] = lines else { return None };
            runner_of(last).filter(|pid| *pid != earlier && runner_of(before) == Some(*pid))
        })
    }
}

fn docker(parameters: &[(&str, &str)]) -> Value {
    let parameters: Vec<_> =
        parameters.iter().map(|(key, value)| json!({ "key": key, "value": value })).collect();
    json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "parameters": parameters } })
}

/// A runner's cgroup is named after its PID.
fn runner_of(description: &str) -> Option<i32> {
    description.split_once(".check-")?.1.split(' ').next()?.parse().ok()
}

fn failures(received: &Received, id: &str) -> Vec<String> {
    let unhealthy = received.statuses(id).into_iter().filter(|it| it.healthy == Some(false));
    unhealthy.map(|it| v1::TaskStatus::message(&it).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_attempt_has_the_isolation_of_its_container() {
    let Some(host) = Host::start().await else { return };
    let restricted = [
        ("user", "app"),
        ("cap-drop", "CHOWN"),
        ("ulimit", "nofile=50:60"),
        ("security-opt", "no-new-privileges"),
    ];
    let containers = [
        ("root", docker(&[]), true),
        ("restricted", docker(&restricted), true),
        ("mesos", busybox::image("tiny:1"), true),
        ("limited", docker(&[("ulimit", "nproc=5000")]), false),
    ];
    for (id, container, _) in &containers {
        host.launch(id, container, &format!("{DESCRIBE}own"), &format!("{DESCRIBE}checks")).await;
    }
    for (id, _, is_reused) in containers {
        let own = host.read(id, "own", |lines| lines.first().copied().map(str::to_owned));
        assert!(own.contains("CapBnd") && own.contains("pid:["), "{own}");
        let attempts: Vec<String> = host.read(id, "checks", |lines| {
            Some(lines.get(..3)?.iter().copied().map(str::to_owned).collect())
        });
        for attempt in &attempts {
            let runner = runner_of(attempt).expect("a cgroup of its own");
            assert_eq!(attempt.replace(&format!(".check-{runner}"), ""), own, "{id}");
        }
        assert_eq!(attempts[0] == attempts[2], is_reused, "{id}: {attempts:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attempt_sees_nothing_of_the_last_one() {
    let Some(host) = Host::start().await else { return };
    let script =
        "set -- /proc/[0-9]*; echo $# $(busybox cat word 2> /dev/null) >> $MESOS_SANDBOX/checks
        case $(busybox wc -l < $MESOS_SANDBOX/checks) in
            1) echo old > word;;
            2) busybox setsid busybox sleep 1000 & ;;
            3) busybox mv /work /moved; busybox mkdir /work; echo new > /work/word;;
            4) echo stale;;
            5) echo own; exit 7;;
            7) busybox setsid busybox sleep 1000 & echo hangs; busybox sleep 1000;;
            9) busybox seq 100000; printf 'db\\n\\033unreachable' >&2; exit 8;;
            11) busybox sleep 1000 & kill -9 $$;;
        esac";
    host.launch("t", &docker(&[]), "true", script).await;
    let seen = host.read("t", "checks", |lines| Some(lines.get(..12)?.join(",")));
    // The processes are the program, the reaper and the shell.
    assert_eq!(seen, format!("3,3 old,3 old{}", ",3 new".repeat(9)));
    let all = |received: &Received| Some(failures(received, "t")).filter(|it| it.len() >= 4);
    let failures = host.master.wait_for("four failures", all).await;
    let causes =
        ["status 7: own", "after 15 s: hangs", "99999 100000 db unreachable", "status 137"];
    assert_eq!(failures.len(), causes.len(), "{failures:?}");
    for (failure, cause) in failures.iter().zip(causes) {
        assert!(failure.contains(cause) && failure.len() < 350, "{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_runner_fails_no_check_and_none_outlives_its_agent_or_container() {
    let Some(mut host) = Host::start().await else { return };
    host.launch("t", &docker(&[]), "true", &format!("{DESCRIBE}checks")).await;
    let mut runner = 0;
    for victim in ["helper", "runner", "agent", "container"] {
        runner = host.reused_runner("t", runner);
        let helper = process::descendants(runner)[0];
        let sigkill = |pid| kill(Pid::from_raw(pid), Signal::SIGKILL).expect("killed");
        match victim {
            "helper" => sigkill(helper),
            "runner" => sigkill(runner),
            "agent" => host.agent.restart(),
            _ => {
                let found = failures(&host.master.received.lock().expect("a lock"), "t");
                assert_eq!(found, Vec::<String>::new());
                host.master.wait_connected(2).await;
                host.master.kill("t", Some(Duration::ZERO)).await;
                host.master.wait_state("t", TaskKilled).await;
            }
        }
        for pid in [runner, helper] {
            poll(victim, || process::stat(pid).is_none_or(|it| it.state == 'Z').then_some(()));
        }
    }
}

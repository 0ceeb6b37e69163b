//! Kills the agent repeatedly at random times and verifies that no container is lost, run twice or leaked.
//!
//! `MESOLITH_SEED=1 MESOLITH_KILLS=500 cargo test -p agent crashes::` reproduces a failed seed or runs for longer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use protocol::agents::{DestroyedVolume, Kill, Launch, LaunchGroup, Resources, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;

use crate::support::busybox::{self, BUSYBOX, image};
use crate::support::cgroups::of_containers;
use crate::support::containers::in_container;
use crate::support::executor::custom;
use crate::support::http::post;
use crate::support::networks::{self, Bridge, network};
use crate::support::{
    AgentProcess, FRAMEWORK, FakeMaster, default_executor, framework, poll, task,
};

/// Default number of agent kills per run.
const KILLS: u64 = 25;
const PYTHON: &str = "/usr/bin/python3";
const EXECUTOR: &str = include_str!("support/lasting_executor.py");
const IMAGE: &str = "tiny:1";
/// The volume directory of the test role, relative to the work directory.
const VOLUMES: &str = "volumes/roles/r";

/// The expected outcome of a task.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Outcome {
    /// Exits with this status.
    Exits(u32),
    /// Runs until killed.
    Runs,
    /// Terminates with its task group, in any terminal state.
    Shared,
}

/// A fake leader that tracks the expected state.
struct Leader {
    master: FakeMaster,
    tasks: BTreeMap<String, Outcome>,
    killed: BTreeSet<String>,
    /// Maps each persistent volume id to the task that uses it.
    volumes: BTreeMap<String, String>,
    work: PathBuf,
    /// File to which each task appends its id when it runs.
    ledger: PathBuf,
    /// Whether containers may use networks and images.
    is_isolating: bool,
    /// Whether `filesystem/strict` limits host writes to volumes.
    is_strict: bool,
    /// The unique `sleep` argument that identifies this run's processes.
    seconds: String,
}

impl Leader {
    fn kill(&mut self, id: &str) {
        let mut received = self.master.received.lock().expect("a lock");
        // An agent that has pruned a task would send another terminal update.
        if self.killed.insert(id.to_owned()) && !received.has_ended(id) {
            received.send(kill(id));
        }
    }

    /// Builds a task of a random kind.
    fn task(&mut self, random: &mut StdRng, in_group: bool) -> v1::TaskInfo {
        let id = format!("t{}", self.tasks.len());
        let has_executor = !in_group && random.random_range(0..5) == 0;
        let has_image = self.is_isolating && !has_executor && random.random_range(0..3) == 0;
        let has_network = self.is_isolating && !in_group && random.random_range(0..3) == 0;
        let volume = (random.random_range(0..3) == 0).then(|| self.create_volume(&id));
        let (outcome, end) = self.end(random, if has_image { "busybox " } else { "" });
        self.tasks.insert(id.clone(), if in_group { Outcome::Shared } else { outcome });
        let keep = volume
            .as_ref()
            .map_or(String::new(), |_| format!("echo {id} >> $MESOS_SANDBOX/data/names;"));
        // `/var/tmp` is private and initially empty.
        let own = "[ -e /var/tmp/own ] || ! echo > /var/tmp/own && exit 9;";
        let own = if self.is_strict && !has_image { own } else { "" };
        let script = format!("{own} {keep} echo {id} >> {}; {end}", self.ledger.display());
        let mut task = task(&id, &script);
        task.resources.extend(self.is_strict.then(|| v1::Resource::scalar("disk", 8.0)));
        task.resources.extend(volume);
        let mut container = if has_network { network(&json!({})) } else { json!({}) };
        if has_image {
            container["mesos"] = image(IMAGE)["mesos"].take();
        }
        if has_image || self.is_strict {
            let outside = self.ledger.parent();
            container["volumes"] =
                json!([{ "mode": "RW", "container_path": outside, "host_path": outside }]);
        }
        if has_image || has_network || self.is_strict {
            task = in_container(task, &container);
        }
        if has_executor { on_custom_executor(task) } else { task }
    }

    /// Returns the end of a script. `before` prefixes each program name.
    fn end(&self, random: &mut StdRng, before: &str) -> (Outcome, String) {
        let (seconds, pause) = (&self.seconds, random.random_range(0..100));
        let (status, sleep) = (random.random_range(0..3), format!("{before}sleep"));
        match random.random_range(0..5) {
            0 | 1 => (Outcome::Exits(status), format!("exit {status}")),
            2 => (Outcome::Exits(status), format!("{sleep} 0.{pause:02}; exit {status}")),
            // Leaves a process behind in its own session.
            3 => (Outcome::Exits(0), format!("{before}setsid {sleep} {seconds} & exit 0")),
            _ => (Outcome::Runs, format!("trap '' TERM; {sleep} {seconds} & wait; wait")),
        }
    }

    fn launch(&mut self, random: &mut StdRng) {
        let framework = Some(framework());
        let launch = if random.random_range(0..4) == 0 {
            let tasks = (0..random.random_range(1..4)).map(|_| self.task(random, true)).collect();
            let index = self.master.next_index();
            let executor = Some(default_executor(&format!("pod{index}")));
            let starts_executor = true;
            let group = LaunchGroup { index, framework, executor, tasks, starts_executor };
            to_agent::Message::LaunchGroup(group.into())
        } else {
            let (task, starts_executor) = (Some(self.task(random, false)), Some(true));
            let launch =
                Launch { index: self.master.next_index(), framework, task, starts_executor };
            to_agent::Message::Launch(launch.into())
        };
        self.master.received.lock().expect("a lock").send(launch);
    }

    /// Creates a volume for a task, reusing the id of a destroyed one if possible.
    fn create_volume(&mut self, task_id: &str) -> v1::Resource {
        let mut ids = (0..=self.volumes.len()).map(|number| format!("v{number}"));
        let id = ids.find(|id| !self.volumes.contains_key(id)).expect("a free id");
        self.volumes.insert(id.clone(), task_id.to_owned());
        self.send_volumes(Vec::new());
        volume(&id)
    }

    /// Destroys the volumes of terminal tasks, after checking that each holds only its own task's data.
    fn destroy_volumes(&mut self) {
        let received = self.master.received.lock().expect("a lock");
        let mut unused = self.volumes.clone();
        unused.retain(|_, task_id| received.has_ended(task_id));
        drop(received);
        self.volumes.retain(|id, _| !unused.contains_key(id));
        let ran = std::fs::read_to_string(&self.ledger).unwrap_or_default();
        for (id, task_id) in unused.iter().filter(|(_, it)| ran.lines().any(|line| line == *it)) {
            let names = std::fs::read_to_string(self.work.join(VOLUMES).join(id).join("names"));
            assert_eq!(names.ok(), Some(format!("{task_id}\n")), "in the volume {id}");
        }
        self.send_volumes(unused.into_keys().collect());
    }

    fn send_volumes(&self, destroyed: Vec<String>) {
        let index = self.master.next_index();
        let total = self.volumes.keys().map(|id| volume(id)).collect();
        let gone = |id| DestroyedVolume { role: "r".to_owned(), id, index };
        let resources =
            Resources { index, total, destroyed: destroyed.into_iter().map(gone).collect() };
        self.master.received.lock().expect("a lock").send(to_agent::Message::Resources(resources));
    }

    /// Waits until all tasks are terminal and returns their last updates.
    fn wait(&mut self) -> BTreeMap<String, v1::TaskStatus> {
        let unending =
            self.tasks.iter().filter(|(_, outcome)| !matches!(outcome, Outcome::Exits(_)));
        let unending: Vec<_> = unending.map(|(id, _)| id.clone()).collect();
        for id in unending {
            self.kill(&id);
        }
        poll("end of all tasks", || {
            let received = self.master.received.lock().expect("a lock");
            let last = |id: &String| {
                let ends = received.statuses(id).into_iter().filter(|it| it.state().is_terminal());
                let ends: Vec<_> = ends.collect();
                assert!(ends.len() < 2, "{id} ended more than once: {ends:?}");
                Some((id.clone(), ends.into_iter().next()?))
            };
            self.tasks.keys().map(last).collect()
        })
    }

    /// Checks that each task had its expected outcome and ran at most once.
    fn check(&self, ends: &BTreeMap<String, v1::TaskStatus>) {
        let ran = std::fs::read_to_string(&self.ledger).unwrap_or_default();
        for (id, end) in ends {
            let runs = ran.lines().filter(|line| line == id).count();
            let description =
                format!("{id}, which ran {runs} times: {:?} {}", end.state(), end.message());
            let was_killed = self.killed.contains(id);
            assert!(
                runs == 1 || runs == 0 && (was_killed || self.tasks[id] == Outcome::Shared),
                "{description}"
            );
            match self.tasks[id] {
                Outcome::Exits(status) if !was_killed => {
                    let state = if status == 0 { TaskFinished } else { TaskFailed };
                    assert_eq!(end.state(), state, "{description}");
                    assert_eq!(end.message(), format!("Command exited with status {status}"));
                }
                Outcome::Runs => assert_eq!(end.state(), TaskKilled, "{description}"),
                _ => {
                    let states = [TaskFinished, TaskFailed, TaskKilled];
                    assert!(states.contains(&end.state()), "{description}");
                }
            }
        }
    }

    /// Counts the remaining task processes.
    fn processes(&self) -> usize {
        let line = format!("sleep\0{}\0", self.seconds);
        let entries = std::fs::read_dir("/proc").expect("processes").flatten();
        let lines = entries.map(|it| std::fs::read(it.path().join("cmdline")).unwrap_or_default());
        lines.filter(|cmdline| cmdline.ends_with(line.as_bytes())).count()
    }
}

fn kill(task_id: &str) -> to_agent::Message {
    let (framework_id, task_id) = (FRAMEWORK.to_owned(), task_id.to_owned());
    let grace = v1::DurationInfo { nanoseconds: 20_000_000 };
    let kill_policy = Some(v1::KillPolicy { grace_period: Some(grace) });
    to_agent::Message::Kill(Kill { framework_id, task_id, kill_policy, is_permanent: false })
}

fn volume(id: &str) -> v1::Resource {
    let volume = json!({
        "name": "disk",
        "type": "SCALAR",
        "scalar": { "value": 1 },
        "reservations": [{ "type": "DYNAMIC", "role": "r" }],
        "disk": { "persistence": { "id": id }, "volume": { "container_path": "data", "mode": "RW" } },
    });
    protocol::json::from_slice(volume.to_string().as_bytes()).expect("a volume")
}

/// Moves the script and container of a task to a custom executor.
fn on_custom_executor(mut task: v1::TaskInfo) -> v1::TaskInfo {
    let mut executor = custom("", "").executor.expect("an executor");
    executor.executor_id = task.task_id.value.as_str().into();
    executor.resources = vec![v1::Resource::scalar("mem", 64.0)];
    executor.container = task.container.take();
    executor.command = Some(v1::CommandInfo {
        shell: Some(false),
        value: Some(PYTHON.to_owned()),
        arguments: ["python3", "-S", "-c", EXECUTOR].map(str::to_owned).to_vec(),
        ..Default::default()
    });
    task.data = task.command.take().and_then(|command| command.value).map(Into::into);
    v1::TaskInfo { executor: Some(executor), ..task }
}

/// Prunes unused image layers, so that the next container must pull them again.
fn prune(agent: &AgentProcess) {
    agent.wait_serving();
    let response = post(agent.port, "/api/v1", &json!({ "type": "PRUNE_IMAGES" }));
    assert_eq!(response.status, 200, "{}", response.text());
}

/// Reads a numeric override from the environment.
fn env_override(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

fn count(directory: &Path) -> usize {
    std::fs::read_dir(directory).into_iter().flatten().count()
}

async fn crash(isolation: &str, more: &[&str], bridge: Option<&Bridge>) {
    let seed = env_override("MESOLITH_SEED").unwrap_or_else(|| rand::rng().random());
    #[expect(clippy::print_stdout, reason = "shown when the test fails")]
    {
        println!("MESOLITH_SEED={seed}");
    }
    let mut random = StdRng::seed_from_u64(seed);
    let work = tempfile::tempdir().expect("a temporary directory");
    // Containers cannot see the agent's work directory.
    let outside = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut flags =
        vec![format!("--isolation={isolation}"), "--http_executor_domain_sockets".to_owned()];
    if let Some(bridge) = bridge {
        busybox::save(&images.path().join(format!("{IMAGE}.tar")), |_| ());
        flags.extend([bridge.flag(), format!("--docker_registry={}", images.path().display())]);
    }
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(more.iter().copied()).collect();
    let mut agent = AgentProcess::start_with(&master, work.path(), &flags);
    let mut leader = Leader {
        master,
        tasks: BTreeMap::new(),
        killed: BTreeSet::new(),
        volumes: BTreeMap::new(),
        work: work.path().to_owned(),
        ledger: outside.path().join("ledger"),
        is_isolating: bridge.is_some(),
        is_strict: isolation.contains("filesystem/strict"),
        seconds: format!("{}.{}", 100_000 + random.random_range(0..100_000), std::process::id()),
    };
    let mut agents = 0;
    for _ in 0..env_override("MESOLITH_KILLS").unwrap_or(KILLS) {
        if random.random_range(0..2) == 0 {
            leader.destroy_volumes();
        }
        for _ in 0..random.random_range(0..6) {
            leader.launch(&mut random);
        }
        leader.master.acknowledge(random.random_range(0..4) > 0);
        // Some agents are killed before they register.
        if random.random_range(0..4) > 0 {
            leader.master.wait_connected(agents + 1).await;
            if leader.is_isolating && random.random_range(0..4) == 0 {
                prune(&agent);
            }
        }
        let ids: Vec<String> = leader.tasks.keys().cloned().collect();
        for id in ids {
            if !leader.killed.contains(&id) && random.random_range(0..8) == 0 {
                tokio::time::sleep(Duration::from_millis(random.random_range(0..4))).await;
                leader.kill(&id);
            }
        }
        tokio::time::sleep(Duration::from_micros(random.random_range(0..120_000))).await;
        agents = leader.master.received.lock().expect("a lock").agents();
        agent.restart();
    }
    leader.master.acknowledge(true);
    let ends = leader.wait();
    leader.check(&ends);
    leader.destroy_volumes();
    wait_until_nothing_is_left(&leader, &agent, bridge);
}

fn wait_until_nothing_is_left(leader: &Leader, agent: &AgentProcess, bridge: Option<&Bridge>) {
    let work = &leader.work;
    let wait = |what: &str, left: &dyn Fn() -> usize| {
        poll(&format!("end of {what}"), || (left() == 0).then_some(()));
    };
    for name in ["run", "networks", "ipc", VOLUMES, "volumes/.trash"] {
        wait(&format!("the entries in {name}"), &|| count(&work.join(name)));
    }
    wait("cgroups", &|| of_containers(&agent.cgroups_root).len());
    wait("mounts", &|| {
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
        mounts.lines().filter(|it| it.contains(&*work.to_string_lossy())).count()
    });
    wait("processes", &|| leader.processes());
    wait("addresses", &|| bridge.map_or(0, Bridge::taken));
    if leader.is_isolating {
        wait("layers", &|| {
            prune(agent);
            count(&work.join("images/layers")) + count(&work.join("images/partial"))
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_crashes_lose_and_leak_nothing_with_posix_isolation() {
    crash("posix/cpu,posix/mem", &[], None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_crashes_lose_and_leak_nothing_with_full_isolation() {
    if !networks::is_available() || !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let isolators = "cgroups/all,filesystem/linux,namespaces/ipc,namespaces/pid,network/cni";
    crash(isolators, &[], Some(&Bridge::new())).await;
}

/// Also checks that no container is killed for disk space it has not used.
#[tokio::test(flavor = "multi_thread")]
async fn agent_crashes_lose_and_leak_nothing_with_disk_quotas() {
    if !networks::is_available() || !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let isolators = "cgroups/all,disk/du,filesystem/linux,filesystem/strict,network/cni";
    let flags = ["--enforce_container_disk_quota", "--container_disk_watch_interval=50ms"];
    crash(isolators, &flags, Some(&Bridge::new())).await;
}

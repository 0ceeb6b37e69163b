//! Kills the agent repeatedly at random times and verifies that no container is lost, run twice or leaked.
//!
//! `MESOLITH_SEED=1 MESOLITH_KILLS=500 cargo test -p agent crashes::` reproduces a failed seed or runs for longer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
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

/// How often the agent is killed in an ordinary run.
const KILLS: u64 = 25;
const PYTHON: &str = "/usr/bin/python3";
const EXECUTOR: &str = include_str!("support/lasting_executor.py");
const IMAGE: &str = "tiny:1";
/// Where the volumes of their role are, in the work directory.
const VOLUMES: &str = "volumes/roles/r";

/// What is to become of a task.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fate {
    /// It ends by itself, with this status.
    Ends(u32),
    /// It runs until it is killed.
    Runs,
    /// It ends with its group, in one way or another.
    Shared,
}

/// A leader that knows what it wants.
struct Leader {
    master: FakeMaster,
    tasks: BTreeMap<String, Fate>,
    killed: BTreeSet<String>,
    /// Persistent volumes by their ids, each with the task that has it.
    volumes: BTreeMap<String, String>,
    work: PathBuf,
    /// Where each task writes its name when it runs.
    ledger: PathBuf,
    /// Whether containers can have networks and images.
    is_isolating: bool,
    /// Whether they write to nothing of the machine but their volumes.
    is_strict: bool,
    /// What their sleeping processes are known by.
    seconds: String,
}

impl Leader {
    fn kill(&mut self, id: &str) {
        let mut heard = self.master.heard.lock().expect("heard");
        // An agent that has forgotten a task would tell of it once more.
        if self.killed.insert(id.to_owned()) && !heard.has_ended(id) {
            heard.say(kill(id));
        }
    }

    /// A task of a random kind.
    fn task(&mut self, random: &mut StdRng, in_group: bool) -> v1::TaskInfo {
        let id = format!("t{}", self.tasks.len());
        let has_executor = !in_group && random.random_range(0..5) == 0;
        let has_image = self.is_isolating && !has_executor && random.random_range(0..3) == 0;
        let has_network = self.is_isolating && !in_group && random.random_range(0..3) == 0;
        let volume = (random.random_range(0..3) == 0).then(|| self.create_volume(&id));
        let (fate, end) = self.end(random, if has_image { "busybox " } else { "" });
        self.tasks.insert(id.clone(), if in_group { Fate::Shared } else { fate });
        let keep = volume
            .as_ref()
            .map_or(String::new(), |_| format!("echo {id} >> $MESOS_SANDBOX/data/names;"));
        // It is nobody else's, and empty when the task begins.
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
        if has_executor { on_own_executor(task) } else { task }
    }

    /// The last words of a script, which says `before` before each program.
    fn end(&self, random: &mut StdRng, before: &str) -> (Fate, String) {
        let (seconds, pause) = (&self.seconds, random.random_range(0..100));
        let (status, sleep) = (random.random_range(0..3), format!("{before}sleep"));
        match random.random_range(0..5) {
            0 | 1 => (Fate::Ends(status), format!("exit {status}")),
            2 => (Fate::Ends(status), format!("{sleep} 0.{pause:02}; exit {status}")),
            // one that leaves a process behind in a session of its own
            3 => (Fate::Ends(0), format!("{before}setsid {sleep} {seconds} & exit 0")),
            _ => (Fate::Runs, format!("trap '' TERM; {sleep} {seconds} & wait; wait")),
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
        self.master.heard.lock().expect("heard").say(launch);
    }

    /// Makes a volume for a task, by the name of a destroyed one if there is any.
    fn create_volume(&mut self, task_id: &str) -> v1::Resource {
        let mut ids = (0..=self.volumes.len()).map(|number| format!("v{number}"));
        let id = ids.find(|id| !self.volumes.contains_key(id)).expect("a free id");
        self.volumes.insert(id.clone(), task_id.to_owned());
        self.say_volumes(Vec::new());
        volume(&id)
    }

    /// Destroys the volumes of tasks that have ended. Each holds what its task wrote, and nothing of an earlier one.
    fn destroy_volumes(&mut self) {
        let heard = self.master.heard.lock().expect("heard");
        let mut unused = self.volumes.clone();
        unused.retain(|_, task_id| heard.has_ended(task_id));
        drop(heard);
        self.volumes.retain(|id, _| !unused.contains_key(id));
        let ran = std::fs::read_to_string(&self.ledger).unwrap_or_default();
        for (id, task_id) in unused.iter().filter(|(_, it)| ran.lines().any(|line| line == *it)) {
            let names = std::fs::read_to_string(self.work.join(VOLUMES).join(id).join("names"));
            assert_eq!(names.ok(), Some(format!("{task_id}\n")), "in the volume {id}");
        }
        self.say_volumes(unused.into_keys().collect());
    }

    fn say_volumes(&self, destroyed: Vec<String>) {
        let index = self.master.next_index();
        let total = self.volumes.keys().map(|id| volume(id)).collect();
        let gone = |id| DestroyedVolume { role: "r".to_owned(), id, index };
        let resources =
            Resources { index, total, destroyed: destroyed.into_iter().map(gone).collect() };
        self.master.heard.lock().expect("heard").say(to_agent::Message::Resources(resources));
    }

    /// Waits until every task has ended, and tells how each did that.
    fn wait(&mut self) -> BTreeMap<String, v1::TaskStatus> {
        let unending = self.tasks.iter().filter(|(_, fate)| !matches!(fate, Fate::Ends(_)));
        let unending: Vec<_> = unending.map(|(id, _)| id.clone()).collect();
        for id in unending {
            self.kill(&id);
        }
        poll("end of all tasks", || {
            let heard = self.master.heard.lock().expect("heard");
            let last = |id: &String| {
                let ends = heard.statuses(id).into_iter().filter(|it| it.state().is_terminal());
                let ends: Vec<_> = ends.collect();
                assert!(ends.len() < 2, "{id} ended more than once: {ends:?}");
                Some((id.clone(), ends.into_iter().next()?))
            };
            self.tasks.keys().map(last).collect()
        })
    }

    /// Whether each task ended as it had to, and ran no more than once.
    fn check(&self, ends: &BTreeMap<String, v1::TaskStatus>) {
        let ran = std::fs::read_to_string(&self.ledger).unwrap_or_default();
        for (id, end) in ends {
            let runs = ran.lines().filter(|line| line == id).count();
            let told = format!("{id}, which ran {runs} times: {:?} {}", end.state(), end.message());
            let was_killed = self.killed.contains(id);
            assert!(
                runs == 1 || runs == 0 && (was_killed || self.tasks[id] == Fate::Shared),
                "{told}"
            );
            match self.tasks[id] {
                Fate::Ends(status) if !was_killed => {
                    let state = if status == 0 { TaskFinished } else { TaskFailed };
                    assert_eq!(end.state(), state, "{told}");
                    assert_eq!(end.message(), format!("Command exited with status {status}"));
                }
                Fate::Runs => assert_eq!(end.state(), TaskKilled, "{told}"),
                _ => {
                    let states = [TaskFinished, TaskFailed, TaskKilled];
                    assert!(states.contains(&end.state()), "{told}");
                }
            }
        }
    }

    /// Processes of tasks that are still there.
    fn processes(&self) -> usize {
        let line = format!("sleep\0{}\0", self.seconds);
        let entries = std::fs::read_dir("/proc").expect("processes").flatten();
        let lines = entries.map(|it| std::fs::read(it.path().join("cmdline")).unwrap_or_default());
        lines.filter(|known| known.ends_with(line.as_bytes())).count()
    }
}

fn kill(task_id: &str) -> to_agent::Message {
    let (framework_id, task_id) = (FRAMEWORK.to_owned(), task_id.to_owned());
    let grace = v1::DurationInfo { nanoseconds: 20_000_000 };
    let kill_policy = Some(v1::KillPolicy { grace_period: Some(grace) });
    to_agent::Message::Kill(Kill { framework_id, task_id, kill_policy })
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

/// Leaves the script and the container of a task to a custom executor.
fn on_own_executor(mut task: v1::TaskInfo) -> v1::TaskInfo {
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

/// Has the agent remove the layers that no container is made of: the next one needs them anew.
fn prune(agent: &AgentProcess) {
    poll("the agent's port", || TcpStream::connect(("127.0.0.1", agent.port)).ok());
    let answer = post(agent.port, "/api/v1", &json!({ "type": "PRUNE_IMAGES" }));
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// A number that whoever runs the test may choose.
fn chosen(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

fn count(directory: &Path) -> usize {
    std::fs::read_dir(directory).into_iter().flatten().count()
}

async fn crash(isolation: &str, more: &[&str], bridge: Option<&Bridge>) {
    let seed = chosen("MESOLITH_SEED").unwrap_or_else(|| rand::rng().random());
    #[expect(clippy::print_stdout, reason = "shown when the test fails")]
    {
        println!("MESOLITH_SEED={seed}");
    }
    let mut random = StdRng::seed_from_u64(seed);
    let work = tempfile::tempdir().expect("a temporary directory");
    // Containers do not see the agent's own.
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
    for _ in 0..chosen("MESOLITH_KILLS").unwrap_or(KILLS) {
        if random.random_range(0..2) == 0 {
            leader.destroy_volumes();
        }
        for _ in 0..random.random_range(0..6) {
            leader.launch(&mut random);
        }
        leader.master.acknowledge(random.random_range(0..4) > 0);
        // Some agents die before anybody has heard of them.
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
        agents = leader.master.heard.lock().expect("heard").agents();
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
        wait(&format!("what is in {name}"), &|| count(&work.join(name)));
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
async fn nothing_is_lost_or_left_by_plain_containers() {
    crash("posix/cpu,posix/mem", &[], None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_or_left_by_containers_with_all_of_their_own() {
    if !networks::can_be_had() || !busybox::can_be_had(&[BUSYBOX]) {
        return;
    }
    let isolators = "cgroups/all,filesystem/linux,namespaces/ipc,namespaces/pid,network/cni";
    crash(isolators, &[], Some(&Bridge::new())).await;
}

/// Nor is any ended for a disk that it has not filled.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_or_left_by_containers_that_are_held_to_their_disks() {
    if !networks::can_be_had() || !busybox::can_be_had(&[BUSYBOX]) {
        return;
    }
    let isolators = "cgroups/all,disk/du,filesystem/linux,filesystem/strict,network/cni";
    let flags = ["--enforce_container_disk_quota", "--container_disk_watch_interval=50ms"];
    crash(isolators, &flags, Some(&Bridge::new())).await;
}

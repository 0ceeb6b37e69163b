//! The resources of a torn-down framework's task are not offered until its process has exited.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::support::{DEADLINE, Process, client, daemon, free_ports, mesolith, wait_for};

/// Flags that request all of the agent's resources.
const ALL_RESOURCES: [&str; 4] = ["--cpus", "1", "--mem", "256"];

/// A master without periodic allocation, an agent with a one-hour grace period, and a task that uses the whole agent,
/// ignores SIGTERM, and exits once a file exists or the directory is deleted.
struct World {
    dir: tempfile::TempDir,
    ports: [String; 2],
    master: Option<Process>,
    agent: Option<Process>,
    client: Option<Process>,
    /// The pid of the task's shell.
    pid: String,
}

impl World {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let ports = free_ports();
        let (master, agent, client, pid) = (None, None, None, String::new());
        let mut world = Self { dir, ports, master, agent, client, pid };
        world.start_master();
        world.start_agent();
        let [mark, gate] = ["mark", "gate"].map(|name| world.path(name));
        let (mark, gate) = (mark.display(), gate.display());
        let script = format!(
            "trap '' TERM; echo $$ > {mark}.new; mv {mark}.new {mark}; \
             while [ -e {mark} ] && [ ! -e {gate} ]; do sleep 0.05; done"
        );
        world.client = Some(world.execute(&script));
        let mark = world.path("mark");
        let pid = wait_for("the task has begun", || fs::read_to_string(&mark).ok());
        pid.trim().clone_into(&mut world.pid);
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0])
    }

    fn start_master(&mut self) {
        let mut master = daemon("master", &self.ports[0], self.dir.path());
        self.master = Some(Process::spawn(master.args(["--allocation-interval", "1hrs"])));
        // Clients fail immediately while no master is listening.
        wait_for("a leader", || self.run(&["framework", "list", "--json"]));
    }

    fn start_agent(&mut self) {
        let (address, grace) = (self.address(), "--executor-shutdown-grace-period=1hrs");
        let has = "--resources=cpus:1;mem:256;disk:0;ports:[1-2]";
        let mut agent = daemon("agent", &self.ports[1], self.dir.path());
        self.agent = Some(Process::spawn(agent.args(["--master", &address, grace, has])));
    }

    /// Starts a client that runs a script on all of the agent's resources.
    fn execute(&self, script: &str) -> Process {
        let address = self.address();
        let words = [&["execute", "--master", &address], &ALL_RESOURCES[..], &[script]].concat();
        Process::spawn(&mut mesolith(&words))
    }

    fn run(&self, words: &[&str]) -> Option<String> {
        client(words, &self.address())
    }

    /// Counts the events of one kind.
    fn count(&self, event: &str) -> Option<usize> {
        Some(self.run(&["events", "--event", event])?.lines().count())
    }

    /// Tears down the running task's framework.
    fn tear_down(&mut self) {
        let listed = wait_for("a list", || self.run(&["framework", "list", "--json"]));
        let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
        let id = listed[0]["framework_id"].as_str().expect("an id").to_owned();
        wait_for("the teardown", || self.run(&["framework", "teardown", &id]));
        self.client = None;
    }

    /// Starts a second client and waits for an allocation cycle. Its task fails if the first one is still running.
    fn execute_next(&self) -> Process {
        let next = self.execute(&format!("! kill -0 {}", self.pid));
        let known = |count| (count >= 2).then_some(());
        wait_for("a second framework", || known(self.count("FrameworkSubscribed")?));
        // A weight update makes the allocator consider all agents again.
        wait_for("a response", || self.run(&["role", "set", "any", "--weight", "2"]));
        next
    }

    fn end_task(&self) {
        fs::write(self.path("gate"), "").expect("a writable directory");
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.end_task();
        // The shims exit once their tasks have.
        let proc = format!("/proc/{}", self.pid);
        let deadline = Instant::now() + DEADLINE;
        while !self.pid.is_empty() && fs::exists(&proc).unwrap_or(false) {
            if Instant::now() > deadline {
                return;
            }
            sleep(Duration::from_millis(20));
        }
    }
}

/// Injects a fault between the teardown and the task's exit. `keeps_running` is set if the task must survive it.
fn check(fault: impl FnOnce(&mut World), keeps_running: bool) {
    let mut world = World::start();
    world.tear_down();
    fault(&mut world);
    let mut next = world.execute_next();
    if keeps_running {
        assert_eq!(world.count("FrameworkStopped"), Some(0));
        assert_eq!(world.count("TaskLaunched"), Some(1), "nothing is offered");
    }
    world.end_task();
    let status = wait_for("the next task", || next.0.try_wait().expect("our child"));
    assert!(status.success(), "the next task ran beside the one before: {status}");
    assert_eq!(world.count("FrameworkStopped"), Some(1));
}

#[test]
fn torn_down_tasks_resources_are_withheld_until_it_exits() {
    check(|_| {}, true);
}

#[test]
fn resources_stay_withheld_across_a_master_restart() {
    check(
        |world| {
            world.master = None;
            world.start_master();
        },
        true,
    );
}

/// The agent may or may not have received the teardown. If it has, it does not know when the grace period began, and
/// kills the task as soon as it has restarted.
#[test]
fn resources_stay_withheld_across_an_agent_restart() {
    check(
        |world| {
            world.agent = None;
            world.start_agent();
        },
        false,
    );
}

#[test]
fn resources_stay_withheld_if_the_agent_missed_the_teardown() {
    let mut world = World::start();
    world.agent = None;
    world.tear_down();
    let mut next = world.execute_next();
    world.start_agent();
    wait_for("the agent is back", || world.count("AgentReregistered").filter(|it| *it > 0));
    world.end_task();
    let status = wait_for("the next task", || next.0.try_wait().expect("our child"));
    assert!(status.success(), "the next task ran beside the one before: {status}");
}

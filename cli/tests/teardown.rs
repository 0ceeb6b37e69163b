//! The resources of a torn-down framework's task are not offered until its process has exited.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout for every wait.
const DEADLINE: Duration = Duration::from_secs(60);
/// Flags that request all of the agent's resources.
const ALL_RESOURCES: [&str; 4] = ["--cpus", "1", "--mem", "256"];

/// A process that is killed when the test ends.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn mesolith(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mesolith"));
    command.args(words).stderr(Stdio::null());
    command
}

fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
        sleep(Duration::from_millis(20));
    }
}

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
        let listeners = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let ports = listeners.map(|it| it.local_addr().expect("bound").port().to_string());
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
        let pid = eventually("the task has begun", || fs::read_to_string(&mark).ok());
        pid.trim().clone_into(&mut world.pid);
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0])
    }

    fn daemon(&self, words: &[&str]) -> Process {
        let mut command = mesolith(words);
        command.arg("--work-dir").arg(self.path(words[0])).args(["--ip", "127.0.0.1"]);
        Process(command.spawn().expect("mesolith can be run"))
    }

    fn start_master(&mut self) {
        let words = ["master", "--port", &self.ports[0], "--allocation-interval", "1hrs"];
        self.master = Some(self.daemon(&words));
        // Clients fail immediately while no master is listening.
        eventually("a leader", || self.run(&["framework", "list", "--json"]));
    }

    fn start_agent(&mut self) {
        let (address, grace) = (self.address(), "--executor-shutdown-grace-period=1hrs");
        let has = "--resources=cpus:1;mem:256;disk:0;ports:[1-2]";
        let words = ["agent", "--port", &self.ports[1], "--master", &address, grace, has];
        self.agent = Some(self.daemon(&words));
    }

    /// Starts a client that runs a script on all of the agent's resources.
    fn execute(&self, script: &str) -> Process {
        let address = self.address();
        let words = [&["execute", "--master", &address], &ALL_RESOURCES[..], &[script]].concat();
        Process(mesolith(&words).stdout(Stdio::null()).spawn().expect("mesolith can be run"))
    }

    fn run(&self, words: &[&str]) -> Option<String> {
        let output = mesolith(words).args(["--master", &self.address()]).output();
        let output = output.expect("mesolith can be run");
        output.status.success().then(|| String::from_utf8(output.stdout).expect("text"))
    }

    /// Counts the events of one kind.
    fn count(&self, event: &str) -> Option<usize> {
        Some(self.run(&["events", "--event", event])?.lines().count())
    }

    /// Tears down the running task's framework.
    fn tear_down(&mut self) {
        let listed = eventually("a list", || self.run(&["framework", "list", "--json"]));
        let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
        let id = listed[0]["framework_id"].as_str().expect("an id").to_owned();
        eventually("the teardown", || self.run(&["framework", "teardown", &id]));
        self.client = None;
    }

    /// Starts a second client and waits for an allocation cycle. Its task fails if the first one is still running.
    fn execute_next(&self) -> Process {
        let next = self.execute(&format!("! kill -0 {}", self.pid));
        let known = |count| (count >= 2).then_some(());
        eventually("a second framework", || known(self.count("FrameworkSubscribed")?));
        // A weight update makes the allocator consider all agents again.
        eventually("a response", || self.run(&["role", "set", "any", "--weight", "2"]));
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
    let status = eventually("the next task", || next.0.try_wait().expect("our child"));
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
    eventually("the agent is back", || world.count("AgentReregistered").filter(|it| *it > 0));
    world.end_task();
    let status = eventually("the next task", || next.0.try_wait().expect("our child"));
    assert!(status.success(), "the next task ran beside the one before: {status}");
}

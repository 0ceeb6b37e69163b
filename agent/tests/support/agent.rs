//! Starts, kills and cleans up agent processes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use agent_sys::process;
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User};
use rand::RngExt;

use super::{FakeMaster, cgroups, poll};

/// An agent process that is killed on drop, with everything that it has started.
#[derive(Debug)]
pub(crate) struct AgentProcess {
    child: Child,
    pub(crate) port: u16,
    pub(crate) work_dir: PathBuf,
    /// The parent cgroup of all its containers, unique to this test.
    pub(crate) cgroups_root: String,
    master: u16,
    /// Flags in addition to the defaults.
    pub(crate) flags: Vec<String>,
}

impl AgentProcess {
    pub(crate) fn start(master: &FakeMaster, work_dir: &Path) -> Self {
        Self::start_with(master, work_dir, &[])
    }

    /// Starts an agent with additional flags.
    pub(crate) fn start_with(master: &FakeMaster, work_dir: &Path, flags: &[&str]) -> Self {
        let (master, port, cgroups_root) = (master.port, free_port(), new_cgroups_root());
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let child = spawn(master, work_dir, port, &cgroups_root, &flags);
        Self { child, port, work_dir: work_dir.to_owned(), cgroups_root, master, flags }
    }

    /// Starts an agent as `user` in `home`. Its warnings go to the file `log` there.
    pub(crate) fn start_as(master: &FakeMaster, home: &Path, user: &User) -> Self {
        let (master, port, cgroups_root) = (master.port, free_port(), new_cgroups_root());
        let (work_dir, flags) = (home.join("work"), vec!["--tell-warnings".to_owned()]);
        let agent = command(master, &work_dir, port, &cgroups_root, &flags);
        // The user may not have access to the build directory.
        let (built, program) = (agent.get_program(), home.join("agent"));
        let copied = |_| std::fs::copy(built, &program).map(drop);
        std::fs::hard_link(built, &program).or_else(copied).expect("a program");
        let mut own = Command::new(program);
        own.args(agent.get_args()).current_dir(home).uid(user.uid.as_raw()).gid(user.gid.as_raw());
        own.stdout(Stdio::null()).stderr(File::create(home.join("log")).expect("a log"));
        Self { child: own.spawn().expect("an agent"), port, work_dir, cgroups_root, master, flags }
    }

    /// Starts another agent with the same cgroups root.
    pub(crate) fn sibling(&self, master: &FakeMaster, work_dir: &Path) -> Self {
        let (master, port, flags) = (master.port, free_port(), self.flags.clone());
        let child = spawn(master, work_dir, port, &self.cgroups_root, &flags);
        let (work_dir, cgroups_root) = (work_dir.to_owned(), self.cgroups_root.clone());
        Self { child, port, work_dir, cgroups_root, master, flags }
    }

    /// Starts an agent that must fail, and returns its standard error.
    pub(crate) fn failure(master: &FakeMaster, work_dir: &Path, flags: &[&str]) -> String {
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let mut command = command(master.port, work_dir, free_port(), "mesolith-test-none", &flags);
        let output = command.output().expect("an agent");
        assert!(!output.status.success(), "it runs");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Kills the agent, and waits until its checkpoint is unlocked.
    pub(crate) fn kill(&mut self) {
        self.crash();
        if let Ok(checkpoint) = File::open(self.work_dir.join("meta/agent.redb")) {
            poll("release of the checkpoint", || checkpoint.try_lock().ok());
            checkpoint.unlock().expect("unlocked");
        }
    }

    /// Sends SIGKILL and reaps the process. A child that it has just forked holds its port and its locks until `exec`.
    fn crash(&mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("reaped");
    }

    /// Waits for a response, because the port of a killed agent may still accept connections.
    pub(crate) fn wait_serving(&self) {
        let probe = || {
            let mut stream = TcpStream::connect(("127.0.0.1", self.port)).ok()?;
            stream.write_all(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n").ok()?;
            stream.read_exact(&mut [0]).ok()
        };
        poll("response from the agent", probe);
    }

    pub(crate) fn restart(&mut self) {
        self.crash();
        let Self { master, work_dir, port, cgroups_root, flags, .. } = &*self;
        self.child = spawn(*master, work_dir, *port, cgroups_root, flags);
    }

    /// Restarts the agent in a service cgroup, as systemd does.
    pub(crate) fn restart_as_service(&mut self) -> PathBuf {
        let service = cgroups::make_service(&self.service());
        self.restart_by(r#"echo $$ > "$0" && exec "$@""#, &service.join("cgroup.procs"));
        service
    }

    /// Restarts the agent through a script, which gets `file` in `$0` and the agent's command in `$@`.
    pub(crate) fn restart_by(&mut self, script: &str, file: &Path) {
        self.kill();
        let agent =
            command(self.master, &self.work_dir, self.port, &self.cgroups_root, &self.flags);
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(file).arg(agent.get_program()).args(agent.get_args());
        self.child = shell.stdout(Stdio::null()).spawn().expect("an agent");
    }

    fn service(&self) -> String {
        format!("{}.service", self.cgroups_root)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGUSR1 and waits for the agent to exit.
    pub(crate) fn unregister(&mut self) -> std::process::ExitStatus {
        kill(Pid::from_raw(self.child.id() as i32), Signal::SIGUSR1).expect("signalled");
        poll("end of the agent", || self.child.try_wait().expect("a wait status"))
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("a wait status").is_some()
    }
}

fn new_cgroups_root() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("mesolith-test-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

fn spawn(master: u16, work_dir: &Path, port: u16, cgroups_root: &str, flags: &[String]) -> Child {
    let mut command = command(master, work_dir, port, cgroups_root, flags);
    command.stdout(Stdio::null()).spawn().expect("an agent")
}

fn command(
    master: u16,
    work_dir: &Path,
    port: u16,
    cgroups_root: &str,
    flags: &[String],
) -> Command {
    // The benchmark has the fixture built in, and selects it by the program name.
    let program = option_env!("CARGO_BIN_EXE_agent-fixture");
    let mut command = Command::new(program.unwrap_or("/proc/self/exe"));
    std::os::unix::process::CommandExt::arg0(&mut command, program.unwrap_or("agent-fixture"));
    command
        .args(["--port", &port.to_string()])
        .args(["--master", &format!("127.0.0.1:{master}")])
        .args(["--cgroups-root", cgroups_root])
        .args(flags)
        .arg("--work-dir")
        .arg(work_dir);
    if !flags.iter().any(|flag| flag.starts_with("--ip=")) {
        command.args(["--ip", "127.0.0.1"]);
    }
    if !flags.iter().any(|flag| flag.starts_with("--resources")) {
        command.args(["--resources", "cpus:4;mem:4096;disk:8192"]);
    }
    command
}

impl Drop for AgentProcess {
    fn drop(&mut self) {
        // The pid of a reaped agent may belong to another process.
        let is_running = matches!(self.child.try_wait(), Ok(None));
        kill_all(is_running.then_some(self.child.id() as i32), &self.work_dir);
        let _ = self.child.wait();
        kill_shims(&self.work_dir);
        unmount(&self.work_dir);
        cgroups::remove(&self.cgroups_root);
        cgroups::remove(&self.service());
    }
}

/// Kills an agent, the processes in its work directory, and the descendants of both. Without cgroups, killing a shim
/// kills only the first process of its container.
fn kill_all(agent: Option<i32>, work_dir: &Path) {
    let mut stopped = BTreeSet::new();
    // A stopped process neither forks nor exits, so no descendant escapes to another parent.
    loop {
        let count = stopped.len();
        for root in agent.into_iter().chain(processes_in(work_dir)) {
            for pid in std::iter::once(root).chain(process::descendants(root)) {
                if stopped.insert(pid) {
                    let _ = kill(Pid::from_raw(pid), Signal::SIGSTOP);
                }
            }
        }
        if stopped.len() == count {
            break;
        }
    }
    for pid in stopped {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
}

/// Lists the processes whose working directory is in a sandbox or a runtime directory, even in a deleted one.
fn processes_in(work_dir: &Path) -> Vec<i32> {
    let work_dir = work_dir.canonicalize().unwrap_or_else(|_| work_dir.to_owned());
    let directories = ["run", "slaves"].map(|name| work_dir.join(name));
    let is_inside = |pid: &i32| {
        let current = std::fs::read_link(format!("/proc/{pid}/cwd"));
        current.is_ok_and(|current| directories.iter().any(|it| current.starts_with(it)))
    };
    process::all().unwrap_or_default().into_keys().filter(is_inside).collect()
}

/// Returns the pid of the shim that has claimed a runtime directory.
pub(crate) fn shim_of(container: &Path) -> Option<i32> {
    let claim = std::fs::read(container.join("claim")).ok()?;
    let mut records = serde_json::Deserializer::from_slice(&claim).into_iter::<serde_json::Value>();
    Some(records.next()?.ok()?["pid"].as_i64()? as i32)
}

/// Kills the shims of the remaining containers.
pub(crate) fn kill_shims(work_dir: &Path) {
    let Ok(containers) = std::fs::read_dir(work_dir.join("run")) else { return };
    for container in containers.flatten() {
        if let Some(pid) = shim_of(&container.path()) {
            let _ =
                Command::new("kill").args(["-9", &pid.to_string()]).stderr(Stdio::null()).status();
        }
    }
}

/// Unmounts leftover namespaces and shared memory, which would block removal of the directory.
fn unmount(work_dir: &Path) {
    let containers = |name| std::fs::read_dir(work_dir.join(name)).into_iter().flatten().flatten();
    for container in
        containers("networks").chain(containers("port_mapping")).chain(containers("ipc"))
    {
        // Some containers did not get far enough to have these.
        for name in ["ns", "shm"] {
            let _ = umount2(&container.path().join(name), MntFlags::MNT_DETACH);
        }
    }
}

/// Returns a free port below the ephemeral range, so that it stays free while an agent is down.
pub(crate) fn free_port() -> u16 {
    let candidates = std::iter::repeat_with(|| rand::rng().random_range(10_000..30_000));
    let mut free = candidates.take(1_000).filter(|port| is_free(*port));
    free.next().expect("a free port")
}

/// Also tries to connect, because a killed port mapping test can leave NAT rules that redirect the port.
fn is_free(port: u16) -> bool {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let is_reached = |_open| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok();
    TcpListener::bind(address).is_ok_and(is_reached)
}

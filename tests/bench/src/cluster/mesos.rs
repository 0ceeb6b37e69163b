//! Runs an Apache Mesos master and agent, from the `bin/` and `libexec/` in `MESOS_HOME`.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::cluster::scheduler::capacity;
use crate::cluster::services::read;

/// The daemons, which are killed on drop.
pub(crate) struct Mesos {
    pub(crate) address: String,
    processes: [Child; 2],
}

impl Mesos {
    /// Starts an agent with capacity for `tasks`, and its master with `flags`. Returns `None` without `MESOS_HOME`.
    pub(crate) async fn start(dir: &Path, tasks: u64, flags: &[&str]) -> Option<Self> {
        let home = PathBuf::from(std::env::var_os("MESOS_HOME")?);
        let free = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [port, agent_port] = free.map(|it| it.local_addr().expect("bound").port().to_string());
        let address = format!("127.0.0.1:{port}");
        let daemon = |name: &str, port: &str| {
            let mut command = Command::new(home.join(format!("bin/mesos-{name}")));
            command.args(["--ip=127.0.0.1", "--hostname=127.0.0.1", &format!("--port={port}")]);
            command.env("MESOS_WORK_DIR", dir.join(name));
            command
        };
        let (mut master, mut agent) = (daemon("master", &port), daemon("agent", &agent_port));
        master.args(flags);
        agent.args([format!("--master={address}"), format!("--resources={}", capacity(tasks))]);
        agent.args(["--launcher=posix", "--isolation=posix/cpu,posix/mem"]);
        agent.arg("--no-systemd_enable_support").env("MESOS_LAUNCHER_DIR", home.join("libexec"));
        agent.env("MESOS_RUNTIME_DIR", dir.join("run"));
        agent.env("MESOS_FETCHER_CACHE_DIR", dir.join("fetch"));
        let processes = [master, agent].map(|mut command| {
            let command = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            command.spawn().expect("a program in MESOS_HOME")
        });
        let mesos = Self { address, processes };
        while read(&mesos.address, "/state-summary").await["slaves"][0].is_null() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Some(mesos)
    }
}

impl Drop for Mesos {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The daemon may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

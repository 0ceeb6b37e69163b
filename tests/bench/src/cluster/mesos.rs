//! Runs an Apache Mesos master and agent, with the `master.sh` and `agent.sh` of the installation in `MESOS_HOME`.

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
        let (mut master, mut agent) =
            (Command::new(home.join("master.sh")), Command::new(home.join("agent.sh")));
        master.arg(port).arg(dir.join("master")).args(flags);
        agent.args([&address, &agent_port]).arg(dir.join("agent")).env("RES", capacity(tasks));
        let processes = [master, agent].map(|mut command| {
            let command = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            command.spawn().expect("a script in MESOS_HOME")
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

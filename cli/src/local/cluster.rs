//! Starts, monitors and stops a local cluster.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::{fs, io};

use cli_client::say::say;

use super::children::{ChildExit, Children};
use super::plan::Plan;
use super::readiness::{self, NotReady};
use super::report::{Process, Report};

/// The number of log lines shown for a process that exited.
const LOG_LINES: usize = 5;

/// A cluster's processes. They die with this process; [`Cluster::end`] stops them gracefully.
#[derive(Debug)]
pub(crate) struct Cluster {
    plan: Plan,
    children: Children,
    processes: Vec<Process>,
}

/// Why a cluster could not be started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClusterError {
    /// Installing signal handlers or creating the directory failed.
    #[error("cannot prepare {0}")]
    Prepare(PathBuf, #[source] io::Error),
    #[error("cannot start {0}")]
    Start(String, #[source] io::Error),
    /// A process exited before the cluster was ready.
    #[error("{name} exited with {how}; last log lines:\n{log}")]
    Died { name: String, how: String, log: String },
    #[error(transparent)]
    NotReady(#[from] NotReady),
}

impl Cluster {
    /// Spawns every process of the plan without waiting for it.
    pub(crate) fn start(plan: Plan) -> Result<Self, ClusterError> {
        let prepare = |error| ClusterError::Prepare(plan.work_dir.clone(), error);
        fs::create_dir_all(&plan.work_dir).map_err(prepare)?;
        let mut children = Children::new().map_err(prepare)?;
        let mut processes = Vec::new();
        for member in &plan.members {
            let pid = children
                .start(member)
                .map_err(|error| ClusterError::Start(member.name.clone(), error))?;
            processes.push(Process::new(member, pid.as_raw()));
        }
        Ok(Self { plan, children, processes })
    }

    /// Waits until the cluster is ready.
    pub(crate) async fn ready(&mut self) -> Result<Report, ClusterError> {
        let masters = self.plan.masters();
        tokio::select! {
            ready = readiness::wait(&masters, self.plan.agent_count()) => ready?,
            exit = self.children.next_exit() => return Err(self.exit_error(exit)),
        }
        Ok(Report::new(&self.plan.work_dir, self.processes.clone()))
    }

    /// Reports each process that exits. Await it while the cluster is in use.
    pub(crate) async fn watch(&mut self) -> Infallible {
        loop {
            let ChildExit { name, pid, how } = self.children.next_exit().await;
            say(&format!("{name} (pid {pid}) exited with {how} and is not restarted"));
        }
    }

    /// Stops all processes, including tasks.
    pub(crate) async fn end(self) {
        self.children.end().await;
        for member in &self.plan.members {
            if let Err(error) = agent_shim::memory_directory::remove_all(&member.work_dir) {
                say(&format!("cannot remove the secrets of {}: {error}", member.name));
            }
            if let Err(error) = network::host::remove(&member.work_dir) {
                cli_client::say::say(&format!(
                    "cannot remove the cluster network of {}: {error}",
                    member.name
                ));
            }
        }
    }

    fn exit_error(&self, exit: ChildExit) -> ClusterError {
        let member = self.plan.members.iter().find(|member| member.name == exit.name);
        ClusterError::Died {
            name: exit.name,
            how: exit.how,
            log: member.map_or_default(|member| tail(&member.log)),
        }
    }
}

fn tail(log: &Path) -> String {
    let text = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}

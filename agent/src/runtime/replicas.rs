//! Reports to the state machine when a replica gets data, and when a deleted one has left some.

use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_containers::replicas::Replicas;
use agent_containers::storage::volume_directories::VolumeDirectories;
use agent_core::decide::Input;
use agent_model::exit::Exit;
use agent_model::keys::ExecutorKey;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::directory_watch::DirectoryWatch;
use futures::future::BoxFuture;
use task_preparation::replica::{Contents, ReplicaLaunch, ReplicaStatus};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The pause between scans doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LAST_PAUSE: Duration = Duration::from_secs(4);
/// Large volumes pause for this many times as long as their scan takes, up to the maximum.
const PAUSE_FACTOR: u32 = 200;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The factor for a program that keeps changing its volumes without leaving data.
const CHANGE_PAUSE_FACTOR: u32 = 50;

/// Reports the data of deleted replicas until all are deleted, and the scheduler has created their volumes.
pub(super) async fn report_unclaimed(
    replicas: Arc<Replicas>,
    volumes: Arc<VolumeDirectories>,
    framework: String,
    inputs: mpsc::Sender<Input>,
) {
    let mut pause = FIRST_PAUSE;
    loop {
        let (replicas, volumes) = (Arc::clone(&replicas), Arc::clone(&volumes));
        let scan = spawn_blocking(move || (replicas.has_released(), replicas.unclaimed(&volumes)));
        let Ok((has_released, data)) = scan.await else { return };
        if !data.volumes.is_empty() {
            drop(inputs.send(Input::Unclaimed(framework.clone(), data)).await);
        } else if !has_released {
            return;
        }
        tokio::time::sleep(pause).await;
        pause = LAST_PAUSE.min(pause * 2);
    }
}

/// Follows one container.
#[derive(Clone)]
pub(super) struct ReplicaReporter {
    pub(super) replicas: Arc<Replicas>,
    pub(super) inputs: mpsc::Sender<Input>,
    pub(super) executor: ExecutorKey,
    pub(super) container_id: String,
}

impl ReplicaReporter {
    /// Waits for the exit. Data that the program wrote while it stopped is reported before that.
    pub(super) async fn follow(self, ended: BoxFuture<'static, Exit>) -> Exit {
        if self.replicas.has_volumes(&self.container_id) {
            tokio::spawn(self.clone().watch());
        }
        let exit = ended.await;
        if self.replicas.has_volumes(&self.container_id) {
            let (replicas, id) = (Arc::clone(&self.replicas), self.container_id.clone());
            drop(spawn_blocking(move || replicas.complete_adoption(&id)).await);
        }
        let scanned = self.scan().await;
        let status = self.inspect(None).await.or(scanned);
        if let Some(status) =
            status.filter(|status| status.has_data || status.contents == Some(Contents::Files))
        {
            self.report(status, false).await;
        }
        exit
    }

    /// Reports what the container with this init process has outside its volumes.
    pub(super) async fn report_contents(self, pid: i32) {
        if let Some(status) = self.inspect(Some(pid)).await {
            self.report(status, true).await;
        }
    }

    async fn inspect(&self, pid: Option<i32>) -> Option<ReplicaStatus> {
        let (replicas, id) = (Arc::clone(&self.replicas), self.container_id.clone());
        replicas.is_replica(&id).then_some(())?;
        spawn_blocking(move || replicas.inspect(&id, pid)).await.ok()?
    }

    /// Makes the container a replica. After a failure, the scheduler keeps it running and repeats its order.
    pub(super) async fn adopt(self, directory: RuntimeDirectory, launch: ReplicaLaunch) {
        let (replicas, id) = (Arc::clone(&self.replicas), self.container_id.clone());
        let adopted = spawn_blocking(move || replicas.adopt(&id, &directory.read_spec()?, launch));
        match adopted.await.map_err(std::io::Error::other).and_then(|result| result) {
            Ok(status) if status.has_data => self.report(status, true).await,
            Ok(status) => {
                self.report(status, true).await;
                self.watch().await;
            }
            Err(error) => {
                let container_id = self.container_id.as_str();
                tracing::warn!(container_id, %error, "cannot keep the anonymous volumes of a container");
            }
        }
    }

    /// Scans the volumes until they have data, or the container is removed.
    async fn watch(self) {
        let (mut pause, mut changes) = (FIRST_PAUSE, self.watch_changes().await);
        loop {
            let started = Instant::now();
            let Some(status) = self.scan().await else { return };
            if status.has_data {
                return self.report(status, true).await;
            }
            // The scheduler must know that it can get data before this host is cut off.
            if pause == FIRST_PAUSE {
                self.report(status, true).await;
            }
            let took = started.elapsed();
            // An update that follows the first write must know of it, or it starts an empty successor.
            if timeout((took * PAUSE_FACTOR).clamp(pause, PAUSE_MAX), changes.changed())
                .await
                .is_ok()
            {
                // The first changes are scanned at once.
                let minimum = if pause == LAST_PAUSE { took * CHANGE_PAUSE_FACTOR } else { took };
                tokio::time::sleep(minimum.min(PAUSE_MAX).saturating_sub(started.elapsed())).await;
                changes = self.watch_changes().await;
            }
            pause = LAST_PAUSE.min(pause * 2);
        }
    }

    async fn watch_changes(&self) -> DirectoryWatch {
        let (replicas, id) = (Arc::clone(&self.replicas), self.container_id.clone());
        spawn_blocking(move || replicas.watch(&id)).await.ok().flatten().unwrap_or_default()
    }

    async fn scan(&self) -> Option<ReplicaStatus> {
        if !self.replicas.has_volumes(&self.container_id) {
            return None;
        }
        let (replicas, id) = (Arc::clone(&self.replicas), self.container_id.clone());
        let status = spawn_blocking(move || replicas.scan(&id)).await.ok()??;
        Some(ReplicaStatus { has_volumes: true, ..status })
    }

    async fn report(&self, status: ReplicaStatus, is_running: bool) {
        let (executor, id) = (self.executor.clone(), self.container_id.clone());
        // If the event loop has stopped, the next agent process reports it.
        drop(self.inputs.send(Input::Replica(executor, id, status, is_running)).await);
    }
}

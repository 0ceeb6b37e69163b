//! Forwards container output to a logger module. The sandbox files are the buffer, so a container never waits for the
//! module, and delivery resumes after the module or the agent restarts.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_model::launch::{IsolateError, Process};
use agent_shim::runtime_directory::RuntimeDirectory;
use durable_file::Durability;
use modules::Module;
use modules::api::{ContainerLogger, WriteRequest};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::isolator::lock;
use super::tail::Tail;
use super::{Isolator, owner};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Failed calls after a container's termination until its remaining output is skipped.
const FINAL_RETRIES_MAX: u32 = 60;

/// The tokens of containers that are not cleaned up yet.
type Running = Arc<Mutex<HashMap<String, CancellationToken>>>;

#[derive(Debug)]
pub(super) struct ModuleLogger {
    module: Arc<Module>,
    runtime_dir: PathBuf,
    running: Running,
}

impl ModuleLogger {
    pub(super) fn new(module: Arc<Module>, runtime_dir: PathBuf) -> Self {
        Self { module, runtime_dir, running: Running::default() }
    }

    /// Starts to forward a container's output, unless that has been done.
    fn follow(&self, container_id: &str) {
        let directory = self.runtime_dir.join(container_id);
        let Ok(spec) = RuntimeDirectory(directory.clone()).read_spec() else { return };
        let mut running = lock(&self.running);
        if spec.joined_parent.is_some() || running.contains_key(container_id) {
            return;
        }
        let terminated = running.entry(container_id.to_owned()).or_default();
        let (framework_id, executor_id) = owner(&spec.directory).unwrap_or_default();
        for stream in ["stdout", "stderr"] {
            let checkpoint = directory.join(format!("{stream}.forwarded"));
            let position =
                fs::read(&checkpoint).ok().and_then(|json| serde_json::from_slice(&json).ok());
            let forwarder = Forwarder {
                module: Arc::clone(&self.module),
                running: Arc::clone(&self.running),
                terminated: terminated.clone(),
                tail: Tail::new(
                    spec.directory.clone(),
                    stream,
                    spec.user.clone(),
                    position.unwrap_or_default(),
                ),
                checkpoint,
            };
            tokio::spawn(forwarder.run(WriteRequest {
                container_id: container_id.to_owned(),
                framework_id: framework_id.clone(),
                executor_id: executor_id.clone(),
                stream: stream.to_owned(),
                ..WriteRequest::default()
            }));
        }
    }
}

impl Isolator for ModuleLogger {
    fn name(&self) -> &'static str {
        "logger"
    }

    fn allows_slots(&self) -> bool {
        false
    }

    fn recover(&self, known: &BTreeSet<String>) {
        for container_id in known {
            self.follow(container_id);
        }
    }

    fn isolate(&self, container_id: &str, _: Process) -> Result<(), IsolateError> {
        self.follow(container_id);
        Ok(())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        if let Some(terminated) = lock(&self.running).remove(container_id) {
            terminated.cancel();
        }
        Ok(())
    }
}

/// Forwards one stream.
struct Forwarder {
    module: Arc<Module>,
    running: Running,
    terminated: CancellationToken,
    tail: Tail,
    checkpoint: PathBuf,
}

impl Forwarder {
    async fn run(mut self, mut request: WriteRequest) {
        while !request.end {
            let is_terminated = self.terminated.is_cancelled();
            request.offset = self.tail.position.total;
            request.data = block_in_place(|| self.tail.read());
            request.end = request.data.is_empty() && is_terminated;
            if request.data.is_empty() && !is_terminated {
                let _ = timeout(POLL_INTERVAL, self.terminated.cancelled()).await;
            } else if self.deliver(&request).await {
                block_in_place(|| self.save_position());
            } else {
                tracing::warn!(
                    request.container_id,
                    request.stream,
                    "cannot forward output; it remains in the sandbox"
                );
                return;
            }
        }
    }

    async fn deliver(&self, request: &WriteRequest) -> bool {
        let mut final_retries = 0;
        while final_retries < FINAL_RETRIES_MAX {
            if self.module.call(ContainerLogger::WRITE, request.clone()).await.is_ok() {
                return true;
            }
            final_retries += u32::from(self.terminated.is_cancelled());
            sleep(RETRY_INTERVAL).await;
        }
        false
    }

    fn save_position(&self) {
        // The lock keeps the file from being created while the runtime directory is deleted.
        let _running = lock(&self.running);
        if !self.terminated.is_cancelled()
            && let Ok(json) = serde_json::to_vec(&self.tail.position)
        {
            // A lost checkpoint only repeats output.
            let _ = durable_file::overwrite(&self.checkpoint, &json, Durability::Volatile);
        }
    }
}

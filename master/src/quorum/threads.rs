//! A separate runtime for Raft, so that heartbeats and replication do not queue behind client requests.

use std::future::poll_fn;
use std::io;
use std::pin::pin;

use tokio::runtime::{Builder, Handle, Runtime};

/// A commit passes through a dozen tasks. On one thread, none of these hand-offs needs a wake-up.
const COUNT: usize = 1;

/// Dropping the runtime stops its threads without waiting for their tasks.
#[derive(Debug)]
pub(crate) struct RaftRuntime {
    runtime: Option<Runtime>,
    handle: Handle,
}

impl RaftRuntime {
    pub(crate) fn start() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(COUNT).thread_name("journal").enable_all();
        builder
            .build()
            .map(|runtime| Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Polls `work` so that the tasks it spawns run on this runtime.
    pub(crate) async fn host<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let _inside = self.handle.enter();
            work.as_mut().poll(context)
        })
        .await
    }
}

impl Drop for RaftRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

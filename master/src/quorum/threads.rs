//! A separate runtime for Raft, so that heartbeats and replication do not queue behind client requests.

use std::future::poll_fn;
use std::io;
use std::pin::pin;

use tokio::runtime::{Builder, Runtime};

/// Enough for one to encode a large batch while the other sends a heartbeat.
const COUNT: usize = 2;

/// They end with this, and wait for nobody.
#[derive(Debug)]
pub(crate) struct Threads(Option<Runtime>);

impl Threads {
    pub(crate) fn start() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(COUNT).thread_name("journal").enable_all();
        builder.build().map(|runtime| Self(Some(runtime)))
    }

    /// Has all that `work` spawns run on them.
    pub(crate) async fn host<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let _inside = self.0.as_ref().map(Runtime::enter);
            work.as_mut().poll(context)
        })
        .await
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

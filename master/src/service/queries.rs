//! Runs the web UI's queries on blocking threads, with bounded concurrency.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use history::states::States;
use history::{Journal, JournalError};
use query::{Engine, Request, Source};
use statemachine::LeaderSettings;
use tokio::sync::{Semaphore, watch};

use crate::config::Flags;
use crate::quorum::replica::Reader;

/// Concurrent queries of each kind. Slow historical queries do not delay live pages.
const CONCURRENCY: usize = 2;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Queries {
    engine: Engine,
    pub(crate) settings: Arc<LeaderSettings>,
    pub(super) workload_hosts: super::workload_hosts::Cache,
    live: Arc<Semaphore>,
    historical: Arc<Semaphore>,
    /// The `why` story of an old task is slow, and must not block time travel.
    stories: Arc<Semaphore>,
}

#[derive(Debug)]
struct RunningMaster {
    committed: Reader,
    journal: journal::Journal,
    applied: watch::Receiver<u64>,
    work_dir: PathBuf,
}

impl Source for RunningMaster {
    fn newest(&self) -> States {
        // Raft's own entries advance the index without changing the state.
        let applied = *self.applied.borrow();
        let newest = self.committed.machines();
        let cluster = newest.cluster.state.clone();
        States::new(newest.cluster.index.max(applied), cluster, newest.scheduler.clone())
    }

    fn first(&self) -> u64 {
        self.journal.status().first_index
    }

    fn open(&self) -> Result<Arc<Journal>, JournalError> {
        Journal::open_since(&self.work_dir, self.first()).map(Arc::new)
    }
}

impl Queries {
    pub(crate) fn of_master(
        config: &Flags,
        journal: &journal::Journal,
        committed: Reader,
    ) -> Arc<Self> {
        let source = RunningMaster {
            committed,
            journal: journal.clone(),
            applied: journal.watch_applied(),
            work_dir: config.work_dir.clone(),
        };
        Self::start(Box::new(source), config.settings())
    }

    /// Starts sampling the timeline, until the result is dropped.
    pub(crate) fn start(source: Box<dyn Source>, settings: LeaderSettings) -> Arc<Self> {
        let [live, historical, stories] = [(); 3].map(|()| Arc::new(Semaphore::new(CONCURRENCY)));
        let queries = Arc::new(Self {
            engine: Engine::new(source),
            settings: Arc::new(settings),
            workload_hosts: Arc::default(),
            live,
            historical,
            stories,
        });
        let weak = Arc::downgrade(&queries);
        tokio::spawn(async move {
            while let Some(queries) = weak.upgrade() {
                let _ = tokio::task::spawn_blocking(move || queries.engine.tick()).await;
                tokio::time::sleep(TICK).await;
            }
        });
        queries
    }

    /// Runs a query. Returns `None` if it timed out in the queue.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        request: Arc<Request>,
        query: impl FnOnce(&Engine, &Request) -> T + Send + 'static,
    ) -> Option<T> {
        let permits = match request.endpoint.as_str() {
            "why" | "incidents" => &self.stories,
            _ if request.is_historical() => &self.historical,
            _ => &self.live,
        };
        let permit =
            tokio::time::timeout(QUEUE_TIMEOUT, permits.clone().acquire_owned()).await.ok()?;
        let queries = self.clone();
        let work = move || {
            // Held here, because the work continues if the client disconnects.
            let _permit = permit;
            query(&queries.engine, &request)
        };
        tokio::task::spawn_blocking(work).await.ok()
    }
}

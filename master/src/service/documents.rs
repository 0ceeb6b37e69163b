//! Renders the responses that grow with the cluster. They have their own render pool, so that metrics
//! and other small responses never queue behind them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use protocol_server::http::gzip;
use statemachine::State;

use super::master::Master;
use super::operator::OperatorError;
use super::render::StateSnapshot;
use crate::auth::Permissions;
use crate::quorum::replica::Reader;
use crate::sessions::pacer::Pacer;
use crate::sessions::render_pool::RenderPool;
use crate::views::cache::{Renderer, ViewCache};
use crate::views::document::Document;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// A response body, shared by all identical requests.
#[derive(Clone, Debug)]
pub(crate) struct RenderedDocument {
    /// The journal index of the rendered state.
    pub(crate) index: u64,
    pub(crate) chunks: Arc<[Bytes]>,
    pub(crate) is_gzip: bool,
}

/// The cache and the limits of large responses.
#[derive(Debug)]
pub(crate) struct Documents {
    cache: ViewCache,
    pool: RenderPool<RenderedDocument>,
    pacer: Mutex<Pacer>,
    committed: Reader,
}

impl Documents {
    /// Creates an empty cache and starts the task that expires it.
    pub(crate) fn start(committed: Reader) -> Arc<Self> {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let pacer = Mutex::new(Pacer::new(cpus as u32, Instant::now()));
        let (cache, pool) = (ViewCache::default(), RenderPool::for_host());
        let documents = Arc::new(Self { cache, pool, pacer, committed });
        tokio::spawn(expire(Arc::downgrade(&documents)));
        documents
    }

    /// Returns a principal's cache. All principals with an unfiltered view share one.
    pub(crate) fn renderer(&self, permissions: &Permissions) -> Renderer<'_> {
        self.cache.renderer(if permissions.can_view_all() {
            String::new()
        } else {
            permissions.whose()
        })
    }

    fn pacer(&self) -> MutexGuard<'_, Pacer> {
        let mut pacer = self.pacer.lock().unwrap_or_else(PoisonError::into_inner);
        pacer.observe(Instant::now(), self.committed.load().state.cluster.events.0);
        pacer
    }
}

async fn expire(documents: Weak<Documents>) {
    while let Some(documents) = documents.upgrade() {
        tokio::task::spawn_blocking(move || {
            documents.cache.expire(Instant::now());
            // mimalloc has no background thread, so an idle master would keep its freed pages.
            mimalloc::collect(true);
        });
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

/// Counts a request as concurrent until it is dropped.
#[derive(Debug)]
pub(crate) struct PacedRequest(Arc<Documents>);

impl PacedRequest {
    pub(crate) fn start(documents: &Arc<Documents>) -> Self {
        documents.pacer().requests += 1;
        Self(documents.clone())
    }

    /// Returns how long to wait before sending `bytes`.
    pub(crate) fn delay(&self, bytes: usize) -> Duration {
        self.0.pacer().send(Instant::now(), bytes)
    }
}

impl Drop for PacedRequest {
    fn drop(&mut self) {
        self.0.pacer().requests -= 1;
    }
}

/// Renders the latest state, filtered by `rights`, once for all identical pending requests.
pub(crate) async fn render(
    master: &Arc<Master>,
    permissions: Permissions,
    subject: &str,
    accepts_gzip: bool,
    build: impl FnOnce(&Master, &State, &Permissions, &Renderer<'_>) -> Document + Send + 'static,
) -> Result<RenderedDocument, OperatorError> {
    let key = format!("{:?}", (subject, accepts_gzip, permissions.whose()));
    let (pool, master) = (&master.documents.pool, master.clone());
    let job = move || {
        let (started, snapshot) = (Instant::now(), StateSnapshot::now(&master));
        let renderer = master.documents.renderer(&permissions);
        let document =
            build(&master, &permissions.redacted(snapshot.state()), &permissions, &renderer);
        let is_gzip = accepts_gzip && document.size() as u64 >= gzip::MIN_BYTES;
        let chunks = if is_gzip { document.into_gzip() } else { document.into_chunks() };
        master.documents.pacer().rendered(Instant::now(), started.elapsed());
        RenderedDocument { index: snapshot.index(), chunks: chunks.into(), is_gzip }
    };
    let rendered = pool.write(key, job).await;
    rendered.ok_or_else(|| OperatorError::Unavailable(format!("cannot render {subject}")))
}

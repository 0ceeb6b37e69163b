//! Renders the responses that grow with the cluster. They have their own render pool, so that metrics
//! and other small responses never queue behind them.

use std::cell::Cell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use protocol_server::http::gzip;
use statemachine::State;

use super::master::Master;
use super::render::StateSnapshot;
use crate::auth::Permissions;
use crate::quorum::replica::Reader;
use crate::sessions::pacer::Pacer;
use crate::sessions::render_pool::{Job, RenderPool};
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

/// What a view is rendered from.
pub(crate) struct Source<'a> {
    pub(crate) master: &'a Master,
    /// The latest state, filtered by `permissions`.
    pub(crate) state: &'a State,
    pub(crate) permissions: &'a Permissions,
    pub(crate) renderer: &'a Renderer<'a>,
    /// Takes the first part of the document, which a slow response sends ahead of the rest.
    pub(crate) send_opening: &'a dyn Fn(Document),
}

/// Identifies a response. Pending requests with equal variants and permissions share one.
#[derive(Debug)]
pub(crate) struct Variant {
    /// Identifies the view and its parameters.
    pub(crate) subject: String,
    pub(crate) accepts_gzip: bool,
    /// Whether the view calls [`Source::send_opening`] with a prefix of its result.
    pub(crate) has_opening: bool,
}

/// Renders the latest state once for all identical pending requests. `narrow` drops what the view does not need of it.
pub(crate) fn render(
    master: &Arc<Master>,
    permissions: Permissions,
    variant: &Variant,
    narrow: impl FnOnce(&State) -> State + Send + 'static,
    build: impl FnOnce(Source<'_>) -> Document + Send + 'static,
) -> Job<RenderedDocument> {
    let key = format!("{:?}", (variant, permissions.whose()));
    let &Variant { accepts_gzip, has_opening, .. } = variant;
    let (pool, master) = (&master.documents.pool, master.clone());
    pool.submit(key, has_opening, move |opening| {
        let (started, snapshot) = (Cell::new(Instant::now()), StateSnapshot::now(&master));
        let rendered = |chunks: Vec<Bytes>, is_gzip| RenderedDocument {
            index: snapshot.index(),
            chunks: chunks.into(),
            is_gzip,
        };
        let send_opening = |part: Document| {
            if has_opening {
                let chunks =
                    if accepts_gzip { part.into_gzip_prefix() } else { part.into_chunks() };
                let elapsed = started.get().elapsed();
                opening.send(rendered(chunks, accepts_gzip));
                // The wait for a slot is not rendering time.
                started.set(Instant::now().checked_sub(elapsed).unwrap_or_else(Instant::now));
            }
        };
        let document = build(Source {
            master: &master,
            state: &permissions.redacted(&narrow(snapshot.state())),
            permissions: &permissions,
            renderer: &master.documents.renderer(&permissions),
            send_opening: &send_opening,
        });
        let is_gzip = accepts_gzip && (has_opening || document.size() as u64 >= gzip::MIN_BYTES);
        let chunks = if is_gzip { document.into_gzip() } else { document.into_chunks() };
        master.documents.pacer().rendered(Instant::now(), started.get().elapsed());
        rendered(chunks, is_gzip)
    })
}

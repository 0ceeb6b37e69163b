//! Calls to one module, each with a deadline and size limits.

use std::collections::BTreeSet;
use std::error::Error;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

use http::uri::PathAndQuery;
use prost::Message;
use protocol::codec::SmallBufferCodec;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, Semaphore, watch};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::CallError;

const REQUEST_BYTES_MAX: usize = 64 << 20;
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Consecutive calls without a response after which the process is restarted.
const UNANSWERED_MAX: u32 = 3;
/// Threads that may wait for one module. Tokio has 512 for all blocking work.
const BLOCKED_THREADS_MAX: usize = 256;
const QUEUED_NOTIFICATIONS_MAX: usize = 65_536;
/// Minimum interval between logged failures of one module.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// A method with request type `Q` and response type `R`.
#[derive(Debug)]
pub struct Method<Q, R> {
    path: &'static str,
    /// The service and method, such as `Allocator/Allocate`.
    pub name: &'static str,
    types: PhantomData<fn(Q) -> R>,
}

impl<Q, R> Clone for Method<Q, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Q, R> Copy for Method<Q, R> {}

impl<Q: Message + 'static, R: Message + Default + 'static> Method<Q, R> {
    pub(crate) const fn new(path: &'static str, name: &'static str) -> Self {
        Self { path, name, types: PhantomData }
    }

    pub(crate) async fn send(self, channel: Channel, request: Request<Q>) -> Result<R, Status> {
        if request.get_ref().encoded_len() > REQUEST_BYTES_MAX {
            return Err(Status::out_of_range("the request is larger than 64 MiB"));
        }
        let mut client =
            tonic::client::Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        client.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static(self.path);
        Ok(client.unary(request, path, SmallBufferCodec::<Q, R>::default()).await?.into_inner())
    }
}

/// The connection to one run of a module's process.
#[derive(Debug)]
pub(crate) struct Connection {
    channel: Channel,
    unanswered: AtomicU32,
    pub(crate) unresponsive: Notify,
}

impl Connection {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { channel, unanswered: AtomicU32::new(0), unresponsive: Notify::new() }
    }

    fn record(&self, was_answered: bool) {
        if was_answered {
            self.unanswered.store(0, Ordering::Relaxed);
        } else if self.unanswered.fetch_add(1, Ordering::Relaxed) + 1 >= UNANSWERED_MAX {
            self.unresponsive.notify_one();
        }
    }
}

/// The state of a module's process, written by its supervisor.
#[derive(Debug, Default)]
pub(crate) struct ProcessState {
    /// Whether a flag selects the module. An anonymous module need not serve the API.
    pub(crate) is_selected: bool,
    pub(crate) is_running: bool,
    pub(crate) connection: Option<Arc<Connection>>,
    /// The methods of the last handshake.
    pub(crate) methods: BTreeSet<String>,
    pub(crate) restarts: u64,
    pub(crate) last_failure: Option<String>,
}

/// A supervised module. Calls fail immediately while its process is restarting.
#[derive(Debug)]
pub struct Module {
    name: String,
    timeout: Duration,
    runtime: Handle,
    pub(crate) process: watch::Sender<ProcessState>,
    pub(crate) calls: AtomicU64,
    pub(crate) failures: AtomicU64,
    last_logged: Mutex<Option<Instant>>,
    blocked_threads: Semaphore,
    queued_notifications: Arc<Semaphore>,
    notification_order: tokio::sync::Mutex<()>,
}

impl Module {
    pub(crate) fn new(name: String, timeout: Duration, runtime: Handle) -> Self {
        Self {
            name,
            timeout,
            runtime,
            process: watch::Sender::default(),
            calls: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            last_logged: Mutex::default(),
            blocked_threads: Semaphore::new(BLOCKED_THREADS_MAX),
            queued_notifications: Arc::new(Semaphore::new(QUEUED_NOTIFICATIONS_MAX)),
            notification_order: tokio::sync::Mutex::default(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of restarts. A change means that the module has lost its state.
    pub fn restarts(&self) -> u64 {
        self.process.borrow().restarts
    }

    pub fn implements<Q, R>(&self, method: Method<Q, R>) -> bool {
        self.process.borrow().methods.contains(method.name)
    }

    /// Calls a method. Failures are counted and logged here.
    pub async fn call<Q, R>(&self, method: Method<Q, R>, request: Q) -> Result<R, CallError>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let connection = self.process.borrow().connection.clone();
        let connection =
            connection.ok_or_else(|| self.fail(method, "the process is restarting"))?;
        let sent = Box::pin(method.send(connection.channel.clone(), Request::new(request)));
        let Ok(result) = tokio::time::timeout(self.timeout, sent).await else {
            connection.record(false);
            return Err(self.fail(method, &format!("no response within {:?}", self.timeout)));
        };
        // Only transport errors have a source.
        connection.record(result.as_ref().err().and_then(Error::source).is_none());
        result.map_err(|status| {
            self.fail(method, &format!("{} ({:?})", status.message(), status.code()))
        })
    }

    /// Calls a method from synchronous code, inside or outside a runtime.
    pub fn call_blocking<Q, R>(
        self: &Arc<Self>,
        method: Method<Q, R>,
        request: Q,
    ) -> Result<R, CallError>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let permit = self.blocked_threads.try_acquire();
        let _permit = permit.map_err(|_| self.fail(method, "too many calls are pending"))?;
        let module = Arc::clone(self);
        self.block_on(async move { module.call(method, request).await })
            .unwrap_or_else(|| Err(self.fail(method, "the daemon is shutting down")))
    }

    /// Queues a call whose response is not needed, if the module implements it. Such calls keep their order.
    pub fn notify<Q, R>(self: &Arc<Self>, method: Method<Q, R>, request: impl FnOnce() -> Q)
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        if !self.implements(method) {
            return;
        }
        let Ok(permit) = Arc::clone(&self.queued_notifications).try_acquire_owned() else {
            self.fail(method, "too many calls are pending");
            return;
        };
        let (module, request) = (Arc::clone(self), request());
        self.runtime.spawn(async move {
            let _held = (permit, module.notification_order.lock().await);
            let _ = module.call(method, request).await;
        });
    }

    /// Counts and logs a failure, such as an invalid response.
    pub fn fail<Q, R>(&self, method: Method<Q, R>, cause: &str) -> CallError {
        self.failures.fetch_add(1, Ordering::Relaxed);
        let error = CallError::new(&self.name, method.name, cause);
        let mut last_logged = self.last_logged.lock().unwrap_or_else(PoisonError::into_inner);
        if last_logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *last_logged = Some(Instant::now());
            tracing::warn!("{error}");
        }
        error
    }

    /// Runs a future on the supervisor thread. Returns `None` if that thread has stopped.
    pub(crate) fn block_on<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.runtime.spawn(async move { drop(sender.send(work.await)) });
        let wait = || receiver.recv().ok();
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
            _ => wait(),
        }
    }
}

//! A runtime that uses the thread's [`Simulator`] if there is one, and tokio otherwise.
//!
//! The choice is made at run time because Cargo enables a feature for every crate of a workspace build.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{AbortHandle, Either, LocalBoxFuture, abortable};

/// A deterministic executor with a virtual clock.
pub trait Simulator {
    /// Reads the monotonic clock.
    fn now(&self) -> Instant;
    /// Reads the system clock of the current process.
    fn wall_clock(&self) -> SystemTime;
    /// Returns the next seeded number.
    fn random(&self) -> u64;
    /// Adds a task to the current process.
    fn spawn(&self, task: LocalBoxFuture<'static, ()>);
    /// Returns a channel that completes after `duration`.
    fn timer(&self, duration: Duration) -> oneshot::Receiver<()>;
    /// Returns how long the current process's next disk operation takes, with or without an fsync.
    fn disk_latency(&self, syncs: bool) -> Duration;
    /// Returns whether the bug with this name is planted.
    fn planted(&self, bug: &str) -> bool;
}

thread_local! {
    static SIMULATOR: RefCell<Option<Rc<dyn Simulator>>> = const { RefCell::new(None) };
}

/// Sets or removes this thread's simulator.
pub fn install(simulator: Option<Rc<dyn Simulator>>) {
    SIMULATOR.set(simulator);
}

fn simulator() -> Option<Rc<dyn Simulator>> {
    SIMULATOR.try_with(|it| it.borrow().clone()).unwrap_or_default()
}

/// Returns whether this thread runs a simulation.
pub fn is_simulated() -> bool {
    simulator().is_some()
}

/// Returns whether a mutation test has planted this bug.
pub fn planted(bug: &str) -> bool {
    simulator().is_some_and(|it| it.planted(bug))
}

/// Reads the monotonic clock.
pub fn now() -> Instant {
    simulator().map_or_else(Instant::now, |it| it.now())
}

/// Reads the system clock.
pub fn wall_clock() -> SystemTime {
    simulator().map_or_else(SystemTime::now, |it| it.wall_clock())
}

/// Returns a random number.
pub fn random() -> u64 {
    simulator().map_or_else(rand::random, |it| it.random())
}

/// Waits for one operation of the simulated disk.
pub(crate) fn disk_delay(syncs: bool) -> Sleep {
    sleep(simulator().map_or(Duration::ZERO, |it| it.disk_latency(syncs)))
}

/// The future of [`sleep`].
#[derive(Debug)]
pub struct Sleep(Either<oneshot::Receiver<()>, Pin<Box<tokio::time::Sleep>>>);

/// Waits for `duration`.
pub fn sleep(duration: Duration) -> Sleep {
    Sleep(match simulator() {
        Some(simulator) => Either::Left(simulator.timer(duration)),
        None => Either::Right(Box::pin(tokio::time::sleep(duration))),
    })
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.0 {
            Either::Left(timer) => timer.poll_unpin(context).map(drop),
            Either::Right(timer) => timer.poll_unpin(context),
        }
    }
}

/// The future of [`timeout`].
#[derive(Debug)]
pub struct Timeout<F>(Pin<Box<F>>, Sleep);

/// A [`timeout`] expired.
#[derive(Debug, thiserror::Error)]
#[error("deadline has elapsed")]
pub struct Elapsed;

/// Runs `future` for at most `limit`.
pub fn timeout<F: Future>(limit: Duration, future: F) -> Timeout<F> {
    Timeout(Box::pin(future), sleep(limit))
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.0.poll_unpin(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.1.poll_unpin(context).map(|()| Err(Elapsed)),
        }
    }
}

/// The result of a task. Dropping it detaches the task.
#[derive(Debug)]
pub struct JoinHandle<T>(Either<(oneshot::Receiver<T>, AbortHandle), tokio::task::JoinHandle<T>>);

/// Why a task has no result.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// A simulated task was cancelled. A panic ends the whole simulation.
    #[error(transparent)]
    Simulated(#[from] oneshot::Canceled),
    /// A tokio task was cancelled or panicked.
    #[error(transparent)]
    Native(#[from] tokio::task::JoinError),
}

/// Starts a task.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task = task.boxed();
    let Some(simulator) = simulator() else { return JoinHandle(Either::Right(tokio::spawn(task))) };
    let ((sender, receiver), (task, abort)) = (oneshot::channel(), abortable(task));
    simulator.spawn(Box::pin(async {
        if let Ok(output) = task.await {
            let _ = sender.send(output);
        }
    }));
    JoinHandle(Either::Left((receiver, abort)))
}

/// Runs blocking file operations. In a simulation they are atomic, and follow a delay.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_on_disk(true, work)
}

/// Like [`spawn_blocking`], for operations that sync nothing.
pub(crate) fn spawn_read<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_on_disk(false, work)
}

fn spawn_on_disk<T: Send + 'static>(
    syncs: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    if is_simulated() {
        return spawn(disk_delay(syncs).map(|()| work()));
    }
    JoinHandle(Either::Right(tokio::task::spawn_blocking(work)))
}

impl<T> JoinHandle<T> {
    /// Cancels the task.
    pub fn abort(&self) {
        match &self.0 {
            Either::Left((_, task)) => task.abort(),
            Either::Right(task) => task.abort(),
        }
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Either::Left((output, _)) => output.poll_unpin(context).map_err(JoinError::from),
            Either::Right(task) => task.poll_unpin(context).map_err(JoinError::from),
        }
    }
}

//! Polls the progress of [task slots](task_slots), and submits it in batches.
//!
//! Polling needs no connection to the shims, so it also works for those of a previous agent process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::decide::Input;
use agent_model::keys::ExecutorKey;
use agent_shim::progress_file::{ProgressFile, monotonic_now};
use agent_shim::runtime_directory::RuntimeDirectory;
use task_slots::{Progress, SHORT_INDEX, Usage};
use tokio::sync::mpsc;
use tokio::time::sleep;

/// How soon the scheduler learns that a slot is idle or closed.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The interval at which all slots are reported, which also repeats what was lost.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of slots in one message. Their assignments must fit into one, too.
const REPORTS_MAX: usize = 128;

/// The containers that are slots, or may become one.
#[derive(Debug, Clone, Default)]
pub(super) struct Slots(Arc<Mutex<Watched>>);

#[derive(Debug, Default)]
struct Watched {
    /// By container id.
    slots: BTreeMap<String, Slot>,
    is_polling: bool,
}

#[derive(Debug)]
struct Slot {
    executor: ExecutorKey,
    directory: RuntimeDirectory,
    /// When it is known to be an ordinary task, unless it has a `file` by then.
    deadline: Duration,
    file: Option<ProgressFile>,
    /// The position and `is_closed` of its latest report that could not wait for the interval.
    urgent: Option<(u32, bool)>,
}

impl Slots {
    /// Reports a container's progress until it is [removed](Self::remove).
    pub(super) fn watch(
        &self,
        (executor, container_id): (ExecutorKey, String),
        directory: RuntimeDirectory,
        inputs: &mpsc::Sender<Input>,
    ) {
        let deadline = monotonic_now() + 2 * SHORT_INDEX;
        let slot = Slot { executor, directory, deadline, file: None, urgent: None };
        let mut watched = self.lock();
        watched.slots.insert(container_id, slot);
        if !std::mem::replace(&mut watched.is_polling, true) {
            tokio::spawn(self.clone().run(inputs.clone()));
        }
    }

    pub(super) fn remove(&self, container_id: &str) {
        self.lock().slots.remove(container_id);
    }

    async fn run(self, inputs: mpsc::Sender<Input>) {
        let mut due = Duration::ZERO;
        loop {
            sleep(POLL_INTERVAL).await;
            let now = monotonic_now();
            let is_due = due <= now;
            if is_due {
                due = now + REPORT_INTERVAL;
            }
            let Some(reports) = self.poll(now, is_due) else { return };
            for batch in reports.chunks(REPORTS_MAX) {
                // If the queue is full, the next report replaces this one.
                let _ = inputs.try_send(Input::SlotsProgressed(batch.to_vec()));
            }
        }
    }

    /// Returns the progress of all slots, or only of those that wait for the scheduler. Returns `None` if none is left.
    fn poll(
        &self,
        now: Duration,
        is_due: bool,
    ) -> Option<Vec<(ExecutorKey, Progress, Vec<Usage>)>> {
        let (mut watched, mut reports) = (self.lock(), Vec::new());
        watched.slots.retain(|_, slot| {
            reports.extend(slot.poll(now, is_due));
            slot.file.is_some() || now < slot.deadline
        });
        watched.is_polling = !watched.slots.is_empty();
        watched.is_polling.then_some(reports)
    }

    fn lock(&self) -> MutexGuard<'_, Watched> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    fn poll(&mut self, now: Duration, is_due: bool) -> Option<(ExecutorKey, Progress, Vec<Usage>)> {
        if self.file.is_none() {
            self.file = ProgressFile::open(&self.directory).ok();
        }
        let file = self.file.as_ref()?;
        let progress = file.read(now)?.progress;
        let state = (progress.position, progress.is_closed);
        let is_urgent =
            (progress.is_idle || progress.is_closed) && self.urgent.replace(state) != Some(state);
        (is_due || is_urgent)
            .then(|| (self.executor.clone(), progress, file.usage_before(progress.position)))
    }
}

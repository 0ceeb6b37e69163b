//! The state at one journal index, with the responses already rendered from it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use history::states::States;
use statemachine::{State, Time};

use crate::request::{Error, Request, Viewer};
use crate::tables::{Labels, SearchText};

/// A live frame is reused for this many times its rendering time, so browsers use about 2 % of a CPU.
const REUSE_FACTOR: u32 = 50;
/// Covers the first rendering, whose cost is not yet known.
const REUSE_MIN: Duration = Duration::from_millis(500);
const REUSE_MAX: Duration = Duration::from_secs(10);
const RESPONSES_MAX: usize = 128;
const RESPONSE_BYTES_MAX: usize = 128 << 10;
const REDACTED_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) index: u64,
    /// See [`States::time`].
    pub(crate) time: Time,
    pub(crate) state: State,
    /// View ACLs are not applied to it; its readers check them.
    pub(crate) scheduler: scheduler_core::State,
    pub(crate) created: Instant,
    /// Built by the first search of the task table.
    pub(crate) task_text: OnceLock<SearchText>,
    labels: OnceLock<Labels>,
    rendering_us: AtomicU64,
    responses: Mutex<HashMap<String, String>>,
    redacted: Mutex<Vec<(String, Arc<Self>)>>,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Frame {
    pub(crate) fn new(States { index, time, cluster, scheduler }: States) -> Arc<Self> {
        let (task_text, labels, rendering_us, responses, redacted) = Default::default();
        Arc::new(Self {
            index,
            time,
            state: cluster,
            scheduler,
            created: Instant::now(),
            task_text,
            labels,
            rendering_us,
            responses,
            redacted,
        })
    }

    pub(crate) fn states(&self) -> States {
        let (cluster, scheduler) = (self.state.clone(), self.scheduler.clone());
        States { index: self.index, time: self.time, cluster, scheduler }
    }

    pub(crate) fn labels(&self) -> &Labels {
        self.labels.get_or_init(|| Labels::of(&self.state))
    }

    /// Returns whether the frame may still stand in for a newer state.
    pub(crate) fn is_reusable(&self) -> bool {
        let cost = Duration::from_micros(self.rendering_us.load(Ordering::Relaxed));
        self.created.elapsed() < (cost * REUSE_FACTOR).clamp(REUSE_MIN, REUSE_MAX)
    }

    /// Applies the view ACLs.
    pub(crate) fn visible_to(self: &Arc<Self>, viewer: &Viewer) -> Arc<Self> {
        let Some(redact) = viewer.redactor else { return self.clone() };
        let mut cached = lock(&self.redacted);
        if let Some((_, frame)) = cached.iter().find(|it| it.0 == viewer.cache_key) {
            return frame.clone();
        }
        cached.truncate(REDACTED_MAX - 1);
        let frame =
            Self::new(States { cluster: redact(&viewer.rights, &self.state), ..self.states() });
        cached.insert(0, (viewer.cache_key.clone(), frame.clone()));
        frame
    }

    /// Renders the client's view of the frame, or returns the response to an identical request.
    pub(crate) fn respond(
        self: &Arc<Self>,
        request: &Request,
        render: fn(&Self, &Request) -> Result<serde_json::Value, Error>,
    ) -> Result<String, Error> {
        let key =
            format!("{:?}", (&request.endpoint, &request.parameters, &request.viewer.cache_key));
        if let Some(response) = lock(&self.responses).get(&key) {
            return Ok(response.clone());
        }
        let began = Instant::now();
        let mut response = render(&self.visible_to(&request.viewer), request)?;
        protocol::redact::json(&mut response);
        response["index"] = self.index.into();
        response["time"] = self.state.cluster.now.0.into();
        let response = response.to_string();
        self.rendering_us.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        let mut responses = lock(&self.responses);
        if responses.len() < RESPONSES_MAX && response.len() <= RESPONSE_BYTES_MAX {
            responses.insert(key, response.clone());
        }
        Ok(response)
    }
}

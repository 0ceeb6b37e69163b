//! Oversubscription: periodically runs the resource estimator and the quality-of-service controller.

mod correct;
mod estimate;
mod idle;
mod module;

use std::sync::Arc;
use std::time::Duration;

use agent_config::oversubscription::OversubscriptionFlags;
use agent_core::decide::{Correction, Input};
use agent_core::idle_cpus::Tenure;
use agent_core::state::State;
use agent_model::allocation::scalar;
use agent_model::keys::ExecutorKey;
use protocol::resource::TextError;
use protocol::v1;
use task_launch::LaunchMessage;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

pub(crate) use self::correct::QosController;
pub(crate) use self::estimate::ResourceEstimator;
use super::event_loop::SharedData;

/// Minimum interval between controller checks. The kernel updates the load average only every 5 s.
const CORRECTION_PAUSE_MIN: Duration = Duration::from_secs(1);
/// How late an estimate may be before the previous one is withdrawn.
const STALE_DELAY: Duration = Duration::from_secs(15);

/// An invalid oversubscription configuration.
#[derive(Debug, thiserror::Error)]
pub enum OversubscriptionError {
    /// `--oversubscribed-resources` cannot be parsed.
    #[error("invalid --oversubscribed-resources")]
    Text(#[from] TextError),
    /// Revocable resources cannot be reserved or persistent.
    #[error(
        "--oversubscribed-resources accepts only plain quantities, without reservations or volumes: {0}"
    )]
    NotPlain(String),
    /// The fixed estimator has no resources.
    #[error("--resource-estimator=fixed requires --oversubscribed-resources")]
    NothingFixed,
    /// Resources are configured without the fixed estimator.
    #[error("--oversubscribed-resources requires --resource-estimator=fixed")]
    NotFixed,
    /// The load controller has no threshold.
    #[error("--qos-controller=load requires --load-threshold-5min or --load-threshold-15min")]
    NoThreshold,
}

/// A starting or running container and its resources.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Holder {
    pub(crate) executor: ExecutorKey,
    pub(crate) container_id: String,
    /// Its resources and those of its default executor.
    pub(crate) resources: Vec<v1::Resource>,
    root: Root,
}

/// The container of an executor, which includes those of a task group.
#[derive(Debug, Clone, PartialEq)]
struct Root {
    container_id: String,
    /// The allocated CPUs, without the allowance of a command task.
    cpus: f64,
    tenure: Tenure,
}

impl Root {
    fn of(state: &State, key: &ExecutorKey) -> Option<Self> {
        let share = state.share_of(key);
        let is_preemptible = |task: &v1::TaskInfo| {
            LaunchMessage::of(task, None).is_ok_and(|message| message.is_preemptible)
        };
        let tenure = if share.reserved().iter().any(|resource| resource.revocable.is_some()) {
            Tenure::Revocable
        } else if state.unfinished_of(key).any(|task| is_preemptible(task)) {
            Tenure::Preemptible
        } else {
            Tenure::Owner
        };
        Some(Self {
            container_id: state.executors.get(key)?.container_id.clone(),
            cpus: scalar(share.reserved(), "cpus"),
            tenure,
        })
    }
}

impl Holder {
    fn correction(&self) -> Correction {
        Correction { executor: self.executor.clone(), container_id: self.container_id.clone() }
    }

    /// Returns whether it uses any revocable resource.
    pub(crate) fn is_revocable(&self) -> bool {
        self.resources.iter().any(|resource| resource.revocable.is_some())
    }
}

/// The agent's resource estimator and quality-of-service controller.
#[derive(Debug)]
pub(crate) struct Oversubscription {
    estimator: Box<dyn ResourceEstimator>,
    /// `None` if there is nothing to monitor.
    controller: Option<Box<dyn QosController>>,
    estimate_pause: Duration,
    correction_pause: Duration,
}

impl Oversubscription {
    /// Creates the built-in implementations that the flags select.
    pub(crate) fn new(flags: &OversubscriptionFlags) -> Result<Self, OversubscriptionError> {
        Ok(Self {
            estimator: estimate::of(flags)?,
            controller: correct::of(flags)?,
            estimate_pause: flags.oversubscribed_resources_interval,
            correction_pause: flags.qos_correction_interval_min.max(CORRECTION_PAUSE_MIN),
        })
    }

    /// Returns the current estimate.
    pub(crate) fn estimate(&self, data: &SharedData) -> Vec<v1::Resource> {
        let holders = holders(&data.read().state);
        self.estimator.estimate(&holders)
    }

    /// Estimates and corrects periodically, until the event loop stops.
    pub(crate) async fn run(self, data: SharedData, inputs: mpsc::Sender<Input>) {
        let this = Arc::new(self);
        tokio::join!(this.keep_estimating(&data, &inputs), this.keep_correcting(&data, &inputs));
    }

    async fn keep_estimating(self: &Arc<Self>, data: &SharedData, inputs: &mpsc::Sender<Input>) {
        loop {
            sleep(self.estimate_pause).await;
            let (this, data) = (Arc::clone(self), data.clone());
            let mut pending = spawn_blocking(move || this.estimate(&data));
            let estimate =
                timeout(STALE_DELAY, &mut pending).await.map(Result::unwrap_or_default).ok();
            let is_stale = estimate.is_none();
            if inputs.send(Input::Estimated(estimate.unwrap_or_default())).await.is_err() {
                return;
            }
            if is_stale {
                tracing::warn!("cannot estimate the revocable resources in time; offering none");
                let _ = pending.await;
            }
        }
    }

    async fn keep_correcting(self: &Arc<Self>, data: &SharedData, inputs: &mpsc::Sender<Input>) {
        while let Some(controller) = &self.controller {
            sleep(self.correction_pause).await;
            if !controller.is_due() {
                continue;
            }
            let holders = holders(&data.read().state);
            let this = Arc::clone(self);
            let correct = move || this.controller.as_ref().map(|it| it.corrections(&holders));
            let corrections = spawn_blocking(correct).await.ok().flatten().unwrap_or_default();
            if !corrections.is_empty() && inputs.send(Input::Corrected(corrections)).await.is_err()
            {
                return;
            }
        }
    }
}

/// Returns all containers that have not terminated.
fn holders(state: &State) -> Vec<Holder> {
    let holder = |(executor, container_id): (ExecutorKey, String)| {
        let mut resources = state.resources_in(&executor, &container_id);
        if let Some(default) = state.executors.get(&executor).filter(|it| it.is_default()) {
            resources.extend(default.info.resources.iter().cloned());
        }
        Some(Holder { root: Root::of(state, &executor)?, executor, container_id, resources })
    };
    state.containers().into_iter().filter_map(holder).collect()
}

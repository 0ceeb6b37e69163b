//! Oversubscription: periodically runs the resource estimator and the quality-of-service controller.

mod correct;
mod estimate;
mod module;

use std::sync::Arc;
use std::time::Duration;

use agent_config::oversubscription::OversubscriptionFlags;
use agent_core::decide::Input;
use agent_core::state::State;
use agent_model::keys::ExecutorKey;
use protocol::resource::TextError;
use protocol::v1;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

pub(crate) use self::correct::QosController;
pub(crate) use self::estimate::ResourceEstimator;
use super::event_loop::SharedData;

/// Shortest pause between two looks of a controller. The kernel itself counts its load every 5 s.
const CORRECTION_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Why an agent cannot oversubscribe as its flags say.
#[derive(Debug, thiserror::Error)]
pub enum OversubscriptionError {
    /// The flag cannot be read.
    #[error("invalid --oversubscribed-resources")]
    Text(#[from] TextError),
    /// What is lent out is nobody's for good.
    #[error(
        "--oversubscribed-resources accepts only plain quantities, without reservations or volumes: {0}"
    )]
    NotPlain(String),
    /// There is nothing to lend out.
    #[error("--resource-estimator=fixed requires --oversubscribed-resources")]
    NothingFixed,
    /// Resources were named that nobody would lend out.
    #[error("--oversubscribed-resources requires --resource-estimator=fixed")]
    NotFixed,
    /// The controller would never do anything.
    #[error("--qos-controller=load requires --load-threshold-5min or --load-threshold-15min")]
    NoThreshold,
}

/// A container that runs or is being made, and what it holds.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Holder {
    pub(crate) executor: ExecutorKey,
    pub(crate) container_id: String,
    /// What it holds, and what its executor does.
    pub(crate) resources: Vec<v1::Resource>,
}

impl Holder {
    /// Whether some of what it holds may be taken back.
    pub(crate) fn is_revocable(&self) -> bool {
        self.resources.iter().any(|resource| resource.revocable.is_some())
    }
}

/// How this agent oversubscribes.
#[derive(Debug)]
pub(crate) struct Oversubscription {
    estimator: Box<dyn ResourceEstimator>,
    /// None if there is nothing to look for.
    controller: Option<Box<dyn QosController>>,
    estimate_pause: Duration,
    correction_pause: Duration,
}

impl Oversubscription {
    /// What the flags say.
    pub(crate) fn new(flags: &OversubscriptionFlags) -> Result<Self, OversubscriptionError> {
        Ok(Self {
            estimator: estimate::of(flags)?,
            controller: correct::of(flags)?,
            estimate_pause: flags.oversubscribed_resources_interval,
            correction_pause: flags.qos_correction_interval_min.max(CORRECTION_PAUSE_MIN),
        })
    }

    /// What the agent would lend out now.
    pub(crate) fn estimate(&self, known: &SharedData) -> Vec<v1::Resource> {
        let holders = holders(&known.read().state);
        self.estimator.estimate(&holders)
    }

    /// Estimates and corrects from time to time, until nobody is left to hear of it.
    pub(crate) async fn run(self, known: SharedData, inputs: mpsc::Sender<Input>) {
        let this = Arc::new(self);
        tokio::join!(this.keep_estimating(&known, &inputs), this.keep_correcting(&known, &inputs));
    }

    async fn keep_estimating(self: &Arc<Self>, known: &SharedData, inputs: &mpsc::Sender<Input>) {
        loop {
            sleep(self.estimate_pause).await;
            let (this, known) = (Arc::clone(self), known.clone());
            let estimate = spawn_blocking(move || this.estimate(&known)).await.unwrap_or_default();
            if inputs.send(Input::Estimated(estimate)).await.is_err() {
                return;
            }
        }
    }

    async fn keep_correcting(self: &Arc<Self>, known: &SharedData, inputs: &mpsc::Sender<Input>) {
        while self.controller.is_some() {
            sleep(self.correction_pause).await;
            let holders = holders(&known.read().state);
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

/// Every container that has not ended.
fn holders(state: &State) -> Vec<Holder> {
    let holder = |(executor, container_id): (ExecutorKey, String)| {
        let mut resources = state.resources_in(&executor, &container_id);
        if let Some(known) = state.executors.get(&executor).filter(|known| known.is_default()) {
            resources.extend(known.info.resources.iter().cloned());
        }
        Holder { executor, container_id, resources }
    };
    state.containers().into_iter().map(holder).collect()
}

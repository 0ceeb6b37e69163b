//! Resource estimator and quality-of-service controller modules. A failed call offers nothing and preempts nothing.

use std::sync::Arc;

use agent_config::oversubscription::{ControllerKind, EstimatorKind, IDLE, OversubscriptionFlags};
use agent_containers::containerizer::Containerizer;
use agent_core::decide::Correction;
use modules::{LoadError, Module, api};
use protocol::{resource, v1};

use super::idle::Idle;
use super::{Holder, Oversubscription, QosController, ResourceEstimator, STALE_DELAY};
use crate::runtime::modules::AgentModules;
use crate::runtime::usage::Meter;

const RESOURCE_NAMES_MAX: usize = 100;

impl Oversubscription {
    /// Installs the modules that the flags select, or the built-in `idle` unless a module has that name.
    pub(crate) fn with_modules(
        mut self,
        flags: &OversubscriptionFlags,
        modules: &AgentModules,
        meter: Meter,
    ) -> Result<Self, LoadError> {
        let containerizer: Arc<dyn Containerizer> = meter.containerizer.clone();
        let idle = Idle::new(
            meter,
            &modules.info.resources,
            self.estimate_pause.saturating_add(STALE_DELAY),
        );
        let select = move |flag, name: &str, method| {
            let module = modules.all.select(flag, name, method)?;
            let total = modules.info.resources.clone();
            Ok::<_, LoadError>(UsageModule {
                module,
                total,
                containerizer: Arc::clone(&containerizer),
            })
        };
        let is_idle_built_in = !modules.all.contains(IDLE);
        match &flags.resource_estimator {
            EstimatorKind::Idle if is_idle_built_in => {
                self.estimator = Box::new(Arc::clone(&idle));
            }
            kind @ (EstimatorKind::Idle | EstimatorKind::Module(_)) => {
                self.estimator = Box::new(select(
                    "resource-estimator",
                    kind.name(),
                    api::ResourceEstimator::ESTIMATE.name,
                )?);
            }
            EstimatorKind::Noop | EstimatorKind::Fixed => {}
        }
        match &flags.qos_controller {
            ControllerKind::Idle if is_idle_built_in => self.controller = Some(Box::new(idle)),
            kind @ (ControllerKind::Idle | ControllerKind::Module(_)) => {
                self.controller = Some(Box::new(select(
                    "qos-controller",
                    kind.name(),
                    api::QosController::CORRECT.name,
                )?));
            }
            ControllerKind::Noop | ControllerKind::Load => {}
        }
        Ok(self)
    }
}

/// A module that decides from the containers' resource usage.
#[derive(Debug)]
struct UsageModule {
    module: Arc<Module>,
    total: Vec<v1::Resource>,
    containerizer: Arc<dyn Containerizer>,
}

impl UsageModule {
    fn usage(&self, holders: &[Holder]) -> api::Usage {
        let container = |holder: &Holder| api::ContainerUsage {
            container_id: holder.container_id.clone(),
            framework_id: holder.executor.framework_id.clone(),
            executor_id: holder.executor.executor_id.clone(),
            allocated: holder.resources.clone(),
            statistics: Some(self.containerizer.usage(&holder.container_id)),
            revocable: holder.is_revocable(),
        };
        api::Usage {
            total: self.total.clone(),
            containers: holders.iter().map(container).collect(),
        }
    }
}

impl ResourceEstimator for UsageModule {
    fn estimate(&self, holders: &[Holder]) -> Vec<v1::Resource> {
        let method = api::ResourceEstimator::ESTIMATE;
        let response = self.module.call_blocking(method, self.usage(holders)).unwrap_or_default();
        revocable(&response, &self.total).unwrap_or_else(|cause| {
            self.module.fail(method, &cause);
            Vec::new()
        })
    }
}

impl QosController for UsageModule {
    fn corrections(&self, holders: &[Holder]) -> Vec<Correction> {
        let response = self
            .module
            .call_blocking(api::QosController::CORRECT, self.usage(holders))
            .unwrap_or_default();
        let victims = holders
            .iter()
            .filter(|it| it.is_revocable() && response.kill.contains(&it.container_id));
        victims.map(Holder::correction).collect()
    }
}

fn revocable(
    response: &api::EstimateResponse,
    total: &[v1::Resource],
) -> Result<Vec<v1::Resource>, String> {
    if response.revocable.len() > RESOURCE_NAMES_MAX {
        return Err(format!("more than {RESOURCE_NAMES_MAX} resources"));
    }
    let mut resources = Vec::new();
    for (name, amount) in &response.revocable {
        if total.iter().any(|it| it.name == *name && it.scalar.is_none()) {
            return Err(format!("'{name}' is not a scalar resource"));
        }
        let amount = (amount * 1000.0).round() / 1000.0;
        let revocable = Some(v1::resource::RevocableInfo::default());
        let estimated = v1::Resource { revocable, ..v1::Resource::scalar(name, amount) };
        resource::validate(&estimated).map_err(|error| error.to_string())?;
        resources.extend((amount > 0.0).then_some(estimated));
    }
    Ok(resources)
}

//! An isolator module. Its failure fails the launch in progress and leaves running containers alone.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::exit::{Limitation, LimitedResource};
use agent_model::launch::{IsolateError, Process};
use agent_shim::container::spec::Spec;
use futures::future::BoxFuture;
use modules::api::{self, ContainerRequest, IsolateRequest, RecoverRequest, UpdateRequest};
use modules::{Method, Module};
use prost::Message;
use protocol::v1;

use super::{Isolator, check_environment, describe};
use crate::container::Container;
use crate::isolators::external::{Addition, Mount};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const LIMITATION_CHARS_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct ModuleIsolator {
    module: Arc<Module>,
    containers: Mutex<BTreeSet<String>>,
    /// Containers that are prepared and not yet isolated.
    launching: Mutex<BTreeSet<String>>,
    /// The module's restart count at its last successful `Recover`.
    recovered: Mutex<Option<u64>>,
}

impl ModuleIsolator {
    pub(super) fn new(module: Arc<Module>) -> Self {
        Self {
            module,
            containers: Mutex::default(),
            launching: Mutex::default(),
            recovered: Mutex::default(),
        }
    }

    /// Sends the list of containers to a process that has not received it. That process may have missed a `Cleanup`.
    fn ensure_recovered(&self) -> Result<(), IsolateError> {
        let (mut recovered, restarts) = (lock(&self.recovered), Some(self.module.restarts()));
        if *recovered != restarts {
            let container_ids = lock(&self.containers).iter().cloned().collect();
            self.call(api::Isolator::RECOVER, RecoverRequest { container_ids })?;
            *recovered = restarts;
        }
        Ok(())
    }

    fn call<Q, R>(&self, method: Method<Q, R>, request: Q) -> Result<R, IsolateError>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        if !self.module.implements(method) {
            return Ok(R::default());
        }
        self.module
            .call_blocking(method, request)
            .map_err(|error| IsolateError::Refused(error.to_string()))
    }
}

impl Isolator for ModuleIsolator {
    fn name(&self) -> &'static str {
        "module"
    }

    fn allows_slots(&self) -> bool {
        false
    }

    fn recover(&self, known: &BTreeSet<String>) {
        lock(&self.containers).clone_from(known);
        // Retried before the next launch.
        let _ = self.ensure_recovered();
    }

    fn needs_prior_cleanup(&self, _: &Container) -> bool {
        true
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.ensure_recovered()?;
        lock(&self.containers).insert(container.id.clone());
        lock(&self.launching).insert(container.id.clone());
        let response = self.call(api::Isolator::PREPARE, describe(container))?;
        check_environment(&response.environment).map_err(|cause| {
            IsolateError::Refused(self.module.fail(api::Isolator::PREPARE, &cause).to_string())
        })?;
        let mount = |it: api::Mount| Mount {
            source: it.source.into(),
            target: it.target,
            read_only: it.read_only,
        };
        let addition = Addition {
            environment: response.environment,
            cgroups: response.cgroups.into_iter().map(Into::into).collect(),
            mounts: response.mounts.into_iter().map(mount).collect(),
        };
        addition.apply(container, spec)
    }

    fn isolate(&self, container_id: &str, process: Process) -> Result<(), IsolateError> {
        let is_launch = lock(&self.launching).remove(container_id);
        let request = IsolateRequest { container_id: container_id.to_owned(), pid: process.pid };
        let result = self.call(api::Isolator::ISOLATE, request).map(drop);
        if is_launch { result } else { Ok(()) }
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        if !self.module.implements(api::Isolator::WATCH) {
            return None;
        }
        let (module, request) = (Arc::clone(&self.module), request(container_id));
        Some(Box::pin(async move {
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let response =
                    module.call(api::Isolator::WATCH, request.clone()).await.unwrap_or_default();
                if !response.limitation.is_empty() {
                    let message = response.limitation.chars().take(LIMITATION_CHARS_MAX).collect();
                    return Limitation { resource: LimitedResource::Custom, message };
                }
            }
        }))
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        // The event loop calls this, and must not wait.
        self.module.notify(api::Isolator::UPDATE, || UpdateRequest {
            container_id: container_id.to_owned(),
            resources: share.resources.clone(),
        });
        Ok(())
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        if let Ok(mut reported) = self.call(api::Isolator::USAGE, request(container_id)) {
            reported.timestamp = statistics.timestamp;
            // Decoding what was just encoded cannot fail.
            let _ = statistics.merge(reported.encode_to_vec().as_slice());
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        let result = self
            .ensure_recovered()
            .and_then(|()| self.call(api::Isolator::CLEANUP, request(container_id)));
        lock(&self.containers).remove(container_id);
        lock(&self.launching).remove(container_id);
        result.map(drop)
    }
}

fn request(container_id: &str) -> ContainerRequest {
    ContainerRequest { container_id: container_id.to_owned() }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

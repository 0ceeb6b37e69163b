//! Sends a user's requests to the built-in scheduler, and repeats some as if their responses were lost.

use scheduler_api::{Api, Request};
use serde_json::Value;

use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::sim_event::{SimEvent, UserRequest};

/// The longest time before a request is repeated.
const RETRY_MS_MAX: u64 = 6_000;

impl UserRequest {
    /// Creates a request about a workload.
    pub fn new(workload: &str, method: &str, path: String, env: &mut Environment) -> Self {
        Self {
            request: Request { method: method.into(), path, ..Request::default() },
            key: env.rng.next_u64(),
            workload: workload.to_owned(),
            api: if workload.starts_with('/') { Api::Marathon } else { Api::Chronos },
            destroys: false,
            restores: env.oracle.workloads.restores,
        }
    }

    /// Sets the body.
    #[must_use]
    pub fn body(mut self, body: Value) -> Self {
        self.request.body = body;
        self
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn with(mut self, name: &str, value: &dyn ToString) -> Self {
        self.request.query.push((name.to_owned(), value.to_string()));
        self
    }

    /// Marks it as a request to destroy volumes.
    #[must_use]
    pub fn destroying(self, destroys: bool) -> Self {
        Self { destroys, ..self }
    }

    /// Sends it to the leader. Without a leader it is lost, unless it is retried.
    pub fn send(self, quorum: &Quorum, env: &mut Environment) {
        if self.restores != env.oracle.workloads.restores {
            return;
        }
        if let Some(leader) = quorum.leader() {
            let Request { method, path, query, .. } = &self.request;
            env.note(format_args!("the user asks master {}: {method} {path} {query:?}", leader.id));
            env.oracle.workloads.requested(&self.workload, self.destroys, env.now);
            leader.change_workloads(&self, env);
        }
        if !env.healed && env.rng.chance(150) {
            let delay_ms = env.rng.between(1, RETRY_MS_MAX);
            env.after(delay_ms, SimEvent::User(Box::new(self)));
        }
    }
}

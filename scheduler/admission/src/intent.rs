//! What a request changes, and what it responds with.

use std::sync::Arc;

use scheduler_core::model::{Parameters, Path, Service, Version};
use scheduler_core::services::{Change, Definition};
use scheduler_core::{jobs, services};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::context::Context;
use crate::error::Error;
use crate::http::Request;

const ARGUMENTS_BYTES_MAX: usize = 16 << 10;

/// A translated request.
#[derive(Clone, Debug)]
pub struct Intent {
    pub command: Command,
    /// The status of a successful response.
    pub status: u16,
    pub body: Body,
}

/// A command of the scheduler.
#[derive(Clone, Debug)]
pub enum Command {
    Services(services::Command),
    Jobs(jobs::Command),
}

/// The body of a successful response. Receipts store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    Empty,
    /// The id and version of the deployment.
    Deployment,
    /// The same, for a request that creates this app or group.
    Created(Path),
    /// Marathon's app or pod after the change.
    Service(Path),
    /// The number of the new run.
    Run,
    /// What happens to each job.
    Jobs,
    Json(Value),
    /// The number of the release, with its deployment.
    Release,
    /// The id of the operation.
    Operation,
}

impl Intent {
    /// Builds the intent of a command about services.
    pub fn services(command: services::Command, status: u16, body: Body) -> Self {
        Self { command: Command::Services(command), status, body }
    }

    /// Builds the intent of a command about jobs.
    pub fn jobs(command: jobs::Command, status: u16, body: Body) -> Self {
        Self { command: Command::Jobs(command), status, body }
    }

    /// Completes a change with the request's `force` parameter, whose default is the change's own value.
    pub fn deploy(
        request: &Request,
        change: Change,
        status: u16,
        body: Body,
    ) -> Result<Self, Error> {
        let force = request.flag("force", change.force)?;
        Ok(Self::services(services::Command::Change(Change { force, ..change }), status, body))
    }

    /// Deploys one definition, and responds with the deployment.
    pub fn deploy_one(request: &Request, definition: Definition) -> Result<Self, Error> {
        let change = Change { services: vec![definition], ..Change::default() };
        Self::deploy(request, change, 200, Body::Deployment)
    }

    /// Replaces all instances of a service.
    pub fn restart(context: Context<'_>, request: &Request, id: &Path) -> Result<Self, Error> {
        let kind = context.state.service(id).map(|it| it.current.spec.kind);
        let service = context.service(id, kind.unwrap_or(scheduler_core::model::Kind::App))?;
        let started = Self::started(service);
        // A failed update may have pinned another digest of the same tag.
        let restores = started.restores.filter(|at| *at != service.current.at);
        Self::deploy_one(request, Definition { restart: true, restores, ..started })
    }

    /// Returns the working definition of a service, in the form that also starts a stopped one.
    pub fn started(service: &Service) -> Definition {
        let mut definition = Self::version(&service.id, service.working_version());
        if definition.spec.lifecycle.stopped {
            definition.spec = Arc::new(definition.spec.started());
        }
        definition
    }

    /// Returns the definition that deploys a stored version.
    pub fn version(id: &Path, version: &Version) -> Definition {
        let (id, spec) = (id.clone(), version.spec.clone());
        Definition { id, spec, scale: version.scale, restart: false, restores: Some(version.at) }
    }

    /// Returns the command that starts a job with the request's `arguments` parameter.
    pub fn start(
        context: Context<'_>,
        request: &Request,
        job: &str,
        parameters: Parameters,
    ) -> Result<jobs::Command, Error> {
        let job = context.job(job)?.name.clone();
        let arguments = request.parameters("arguments").last().filter(|it| !it.is_empty());
        if arguments.is_some_and(|it| it.len() > ARGUMENTS_BYTES_MAX || it.contains('\0')) {
            return Err(Error::BadRequest(format!(
                "Invalid parameter 'arguments': expected at most {ARGUMENTS_BYTES_MAX} bytes without a NUL character"
            )));
        }
        Ok(jobs::Command::Start { job, arguments: arguments.map(Arc::from), parameters })
    }
}

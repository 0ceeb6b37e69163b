//! Converts a request to a command, authorizes it, and decides it or only predicts it.

use scheduler_core::model::{Kind, Path};
use scheduler_core::services::{Change, Command, Reply, decide};
use serde_json::{Value, json};

use super::route::Route;
use super::{Request, Response, Transaction, access, adopt, groups, kill, services};
use crate::definition::{Reader, ServicePorts, of_version};
use crate::error::{Error, Report};
use crate::json::{Fields, timestamp};
use crate::schema::{Absent, Field, Rule, normalize};
use crate::views::apps::Embed;
use crate::views::{Context, apps, changes, pods};

const PREEMPTIBLE_ROLES_MAX: usize = 1000;
const ROLE_BYTES_MAX: usize = 1024;
const PREEMPTIBLE: Rule =
    Rule::Object(&[Field("priority", Rule::Integer(-1_000_000, 1_000_000), Absent::Or("0"))]);

/// A converted request.
pub(super) struct Intent {
    pub(super) command: Command,
    pub(super) status: u16,
    pub(super) body: Body,
}

/// The body of a successful response.
pub(super) enum Body {
    Empty,
    /// The id and version of the deployment.
    Deployment,
    /// The app or pod after the change.
    Service(Path),
    Fixed(Value),
}

/// Converts one request.
pub(super) struct Converter<'a> {
    pub(super) context: Context<'a>,
    pub(super) request: &'a Request,
    pub(super) reader: Reader<'a>,
}

/// Responds to a request that is not a GET.
pub fn write(transaction: &mut dyn Transaction, request: &Request) -> Response {
    execute(transaction, request).unwrap_or_else(Response::from)
}

fn execute(transaction: &mut dyn Transaction, request: &Request) -> Result<Response, Error> {
    let context = transaction.context();
    let reader = Reader {
        state: context.state,
        settings: context.view.settings,
        default_role: &context.options.default_role,
        ports: ServicePorts::default(),
        report: Report::default(),
    };
    let mut converter = Converter { context, request, reader };
    let intent = converter.convert();
    converter.reader.report.check()?;
    let Intent { command, status, body } = intent?;
    let events = decide(context.state, context.view.now, 0, &command)?.events;
    access::authorize(context, &events)?;
    if request.flag("dryRun", false)? {
        if let (Command::Adopt(_), Body::Fixed(body)) = (&command, &body) {
            return Ok(Response::json(200, body));
        }
        return Ok(Response::json(
            200,
            &changes::dry_run(context, &events, &converter.reader.report.ignored),
        ));
    }
    let (deployment, version) = match transaction.decide(&command)? {
        Reply::Deployment { id, version } => (Some(id), Some(timestamp(version))),
        Reply::Done => (None, None),
    };
    let context = transaction.context();
    let body = match body {
        Body::Empty => return Ok(Response { deployment, ..Response::empty(status) }),
        Body::Deployment => {
            json!({"deploymentId": deployment.map(|it| it.to_string()), "version": version})
        }
        Body::Fixed(body) => body,
        Body::Service(id) => {
            context.state.service(&id).map_or(Value::Null, |it| match it.current.spec.kind {
                Kind::App => apps::app(
                    context,
                    it,
                    Embed { tasks: true, ..Embed::parse(request.parameters("embed")) },
                ),
                Kind::Pod => pods::definition(&it.current, false),
            })
        }
    };
    Ok(Response { deployment, ..Response::json(status, &body) })
}

impl Converter<'_> {
    fn convert(&mut self) -> Result<Intent, Error> {
        let simple = |command, status, body| Ok(Intent { command, status, body });
        match (self.request.method.as_str(), Route::parse(&self.request.path)?) {
            ("POST", Route::Apps(group)) if group.is_root() => services::create(self, Kind::App),
            ("PUT" | "PATCH", Route::Apps(group)) if group.is_root() => services::update_many(self),
            ("PUT" | "PATCH", Route::App(id)) => services::update(self, &id, Kind::App),
            ("DELETE", Route::App(id)) => services::delete(self, &id, Kind::App),
            ("POST", Route::Restart(id) | Route::RestartService(id)) => {
                let kind =
                    self.context.state.service(&id).map_or(Kind::App, |it| it.current.spec.kind);
                let mut definition = of_version(&id, &self.context.service(&id, kind)?.current);
                definition.restart = true;
                self.deploy(
                    Change { services: vec![definition], ..Change::default() },
                    200,
                    Body::Deployment,
                )
            }
            ("DELETE", Route::AppTasks(id, task)) => kill::of_app(self, &id, task.as_deref()),
            ("POST", Route::KillTasks) => kill::listed(self),
            ("POST", Route::Pods) => services::create(self, Kind::Pod),
            ("PUT", Route::Pod(id)) => services::update(self, &id, Kind::Pod),
            ("DELETE", Route::Pod(id)) => services::delete(self, &id, Kind::Pod),
            ("DELETE", Route::PodInstances(id, instance)) => {
                kill::of_pod(self, &id, instance.as_deref())
            }
            ("POST" | "PUT", Route::Group(id)) => groups::define(self, &id),
            ("DELETE", Route::Group(id)) => groups::delete(self, id),
            ("DELETE", Route::Deployment(id)) if self.request.flag("force", false)? => {
                simple(Command::Cancel(id), 202, Body::Empty)
            }
            ("DELETE", Route::Deployment(id)) => {
                simple(Command::Rollback(id), 200, Body::Deployment)
            }
            ("POST", Route::Adoption) => adopt::framework(self),
            ("POST", Route::Promote(id)) => simple(Command::Promote(id), 204, Body::Empty),
            ("DELETE", Route::Delay(id)) => simple(Command::ResetBackoff(id), 204, Body::Empty),
            ("PUT" | "DELETE", Route::Preemptible(role)) => {
                simple(self.preemptible(&role)?, 204, Body::Empty)
            }
            _ => Err(Error::MethodNotAllowed),
        }
    }

    fn preemptible(&mut self, role: &str) -> Result<Command, Error> {
        protocol::role::validate(role)
            .map_err(|error| Error::invalid("/role", error.to_string()))?;
        let roles = &self.context.state.preemptible;
        if self.request.method == "DELETE" {
            let role = role.into();
            return if roles.contains_key(&role) {
                Ok(Command::SetPreemptible { role, priority: None })
            } else {
                Err(Error::NotFound(format!("Role '{role}' is not marked as preemptible")))
            };
        }
        if role.len() > ROLE_BYTES_MAX || roles.len() >= PREEMPTIBLE_ROLES_MAX {
            let cause = format!(
                "at most {PREEMPTIBLE_ROLES_MAX} roles of {ROLE_BYTES_MAX} bytes can be marked"
            );
            return Err(Error::invalid("/role", cause));
        }
        let body = Some(&self.request.body)
            .filter(|it| !it.is_null())
            .cloned()
            .unwrap_or_else(|| json!({}));
        let priority =
            normalize(PREEMPTIBLE, &body, "", &mut self.reader.report)["priority"].number() as i32;
        Ok(Command::SetPreemptible { role: role.into(), priority: Some(priority) })
    }

    /// Completes a change with the request's `force` parameter, whose default is the change's own value.
    pub(super) fn deploy(&self, change: Change, status: u16, body: Body) -> Result<Intent, Error> {
        let force = self.request.flag("force", change.force)?;
        Ok(Intent { command: Command::Change(Change { force, ..change }), status, body })
    }

    /// Returns the error for a document that could not be read. The report has its fields.
    pub(super) fn invalid() -> Error {
        Error::invalid("/", "is not valid")
    }
}

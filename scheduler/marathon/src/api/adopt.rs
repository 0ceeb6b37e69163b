//! Takes over the framework of a stopped Marathon.

use protocol::access::{Action, runs_as};
use scheduler_core::model::{Instance, Path};
use scheduler_core::services::{Adoption, Command};
use serde_json::{Value, json};
use statemachine::framework::Framework;

use super::access::is_forbidden_root;
use super::write::{Body, Converter, Intent};
use crate::error::Error;
use crate::task::{Recovered, recover};
use crate::views::Context;

/// The number of problems that an error lists.
const PROBLEMS_MAX: usize = 20;

pub(super) fn framework(converter: &Converter<'_>) -> Result<Intent, Error> {
    let (context, request) = (converter.context, converter.request);
    let id = request.body["frameworkId"].as_str();
    let id = id.ok_or_else(|| Error::invalid("/frameworkId", "is required"))?;
    let framework = context.view.cluster.framework_by_wire_id(id);
    let framework =
        framework.ok_or_else(|| Error::NotFound(format!("Framework '{id}' does not exist")))?;
    authorize(context, framework)?;
    let is_other = context.state.framework != Some(framework.id);
    if is_other && framework.connection.is_connected() && !request.flag("dryRun", false)? {
        return Err(Error::Conflict(format!("Framework '{id}' is connected; stop Marathon first")));
    }
    let Recovered { instances, problems } = recover(context.state, context.view, framework);
    if is_other && !problems.is_empty() {
        let listed: Vec<&str> = problems.iter().take(PROBLEMS_MAX).map(String::as_str).collect();
        return Err(Error::Conflict(listed.join("; ")));
    }
    let row = |(id, instances): (&Path, &Vec<Instance>)| {
        let stopped = instances.iter().filter(|it| it.is_stopped()).count();
        json!({"id": id.as_str(), "running": instances.len() - stopped, "stopped": stopped})
    };
    let body = json!({"services": instances.iter().map(row).collect::<Value>()});
    let command = Command::Adopt(Adoption { framework: framework.id, instances });
    Ok(Intent { command, status: 200, body: Body::Fixed(body) })
}

/// The framework's user becomes the default user of all services and jobs.
fn authorize(context: Context<'_>, framework: &Framework) -> Result<(), Error> {
    let description = &framework.description;
    let user = runs_as(None, &description.user);
    let check =
        |action, object| context.permissions.check(action, Some(object)).map_err(Error::Forbidden);
    check(Action::TeardownFrameworks, description.principal.as_deref().unwrap_or_default())?;
    check(Action::RunTasks, user)?;
    if is_forbidden_root(context, user) {
        let cause = "The framework's user is root (--root-submissions=false)";
        return Err(Error::Forbidden(cause.into()));
    }
    Ok(())
}

//! Takes over the framework of a stopped Marathon.

use routes::types::{self, AdoptFramework, AdoptedService};
use scheduler_admission::{Body, Error, Intent, Reader, Request, authorize_adoption};
use scheduler_core::model::{Instance, Path};
use scheduler_core::services::{Adoption, Command};
use scheduler_core::{State, View};
use scheduler_render::{Recovered, recover};
use serde_json::json;
use statemachine::framework::Framework;

use super::Route;

/// The number of problems that an error lists.
const PROBLEMS_MAX: usize = 20;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::change(routes::ADOPT, adopt)]
}

fn adopt(
    reader: &mut Reader<'_>,
    request: &Request,
    _: &str,
    body: AdoptFramework,
) -> Result<Intent, Error> {
    let (context, AdoptFramework { framework_id: id }) = (reader.context, body);
    let framework = context.view.cluster.framework_by_wire_id(&id);
    let framework =
        framework.ok_or_else(|| Error::NotFound(format!("Framework '{id}' does not exist")))?;
    authorize_adoption(context, framework)?;
    let adoption = of((context.state, context.view), framework, request.flag("dryRun", false)?)?;
    let row = |(id, instances): (&Path, &Vec<Instance>)| {
        let stopped = instances.iter().filter(|it| it.is_stopped()).count();
        AdoptedService { id: id.to_string(), running: instances.len() - stopped, stopped }
    };
    let body = json!(types::Adoption { services: adoption.instances.iter().map(row).collect() });
    Ok(Intent::services(Command::Adopt(adoption), 200, Body::Json(body)))
}

/// Finds the instances that a framework has now.
pub(crate) fn of(
    (state, view): (&State, View<'_>),
    framework: &Framework,
    is_dry_run: bool,
) -> Result<Adoption, Error> {
    let (id, is_other) = (&framework.wire_id, state.framework != Some(framework.id));
    if is_other && framework.connection.is_connected() && !is_dry_run {
        return Err(Error::Conflict(format!("Framework '{id}' is connected; stop Marathon first")));
    }
    let Recovered { instances, problems } = recover(state, view, framework);
    if is_other && !problems.is_empty() {
        let listed: Vec<&str> = problems.iter().take(PROBLEMS_MAX).map(String::as_str).collect();
        return Err(Error::Conflict(listed.join("; ")));
    }
    Ok(Adoption { framework: framework.id, instances })
}

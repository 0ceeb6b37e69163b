//! Kills instances, and optionally scales down or destroys their volumes.

use std::collections::BTreeMap;

use scheduler_core::model::{Instance, Kind, Path, Scale, Service};
use scheduler_core::services::{Change, Command};
use serde_json::{Value, json};

use scheduler_admission::json::Fields;
use scheduler_admission::{Body, Context, Error, Intent, Request};
use scheduler_render::parse_instance;

use crate::views::{pods, tasks};

type Victim<'a> = (&'a Service, &'a Instance);

/// Finds the instance of a task id or instance id. The id of a stateful instance's earlier task names nothing.
fn find<'a>(context: Context<'a>, id: &str, kind: Kind) -> Option<Victim<'a>> {
    let (service, key) = parse_instance(id)?;
    let service = context.service(&service, kind).ok()?;
    let instance = service.instances.get(&key)?;
    let is_current =
        id.ends_with(&key.to_string()) || id.ends_with(&format!(".{}", instance.incarnation));
    is_current.then_some((&**service, &**instance))
}

fn unknown(id: &str) -> Error {
    Error::NotFound(format!("Task '{id}' does not exist"))
}

pub(super) fn of_app(
    context: Context<'_>,
    request: &Request,
    app: &Path,
    task: Option<&str>,
) -> Result<Intent, Error> {
    let service = context.service(app, Kind::App)?;
    if let Some(id) = task {
        let victim = find(context, id, Kind::App)
            .filter(|(it, _)| it.id == *app)
            .ok_or_else(|| unknown(id))?;
        return kill(request, &[victim], json!({"task": tasks::task(context, victim.0, victim.1)}));
    }
    let is_on_host = |it: &Instance| {
        request.parameters("host").all(|host| host == "*" || host == context.hostname(it.agent))
    };
    let victims: Vec<Victim<'_>> = service
        .instances
        .values()
        .filter(|it| is_on_host(it))
        .map(|it| (&**service, &**it))
        .collect();
    kill_tasks(context, request, &victims)
}

pub(super) fn listed(context: Context<'_>, request: &Request) -> Result<Intent, Error> {
    let ids = request.body["ids"]
        .as_array()
        .ok_or_else(|| Error::invalid("/ids", "must be a list of task ids"))?;
    if let Some(id) = ids.iter().find(|it| parse_instance(it.text()).is_none()) {
        return Err(Error::BadRequest(format!("Invalid task id '{}'.", id.text())));
    }
    kill_tasks(
        context,
        request,
        &ids.iter().filter_map(|id| find(context, id.text(), Kind::App)).collect::<Vec<_>>(),
    )
}

pub(super) fn of_pod(
    context: Context<'_>,
    request: &Request,
    pod: &Path,
    instance: Option<&str>,
) -> Result<Intent, Error> {
    context.service(pod, Kind::Pod)?;
    let ids = instance
        .map_or_else(|| request.body.items().iter().map(Fields::text).collect(), |id| vec![id]);
    let victim = |id: &&str| {
        find(context, id, Kind::Pod).filter(|(it, _)| it.id == *pod).ok_or_else(|| unknown(id))
    };
    let victims = ids.iter().map(victim).collect::<Result<Vec<_>, _>>()?;
    let mut rendered = victims.iter().map(|(service, it)| pods::instance(context, service, it));
    let body =
        if instance.is_some() { rendered.next().unwrap_or_default() } else { rendered.collect() };
    kill(request, &victims, body)
}

fn kill_tasks(
    context: Context<'_>,
    request: &Request,
    victims: &[Victim<'_>],
) -> Result<Intent, Error> {
    let rendered: Value =
        victims.iter().map(|(service, it)| tasks::task(context, service, it)).collect();
    kill(request, victims, json!({"tasks": rendered}))
}

fn kill(request: &Request, victims: &[Victim<'_>], body: Value) -> Result<Intent, Error> {
    let (scale, wipe) = (request.flag("scale", false)?, request.flag("wipe", false)?);
    if scale && wipe {
        return Err(Error::BadRequest("You cannot use scale and wipe at the same time.".into()));
    }
    let unique: BTreeMap<_, _> = victims
        .iter()
        .map(|(service, it)| ((service.id.clone(), it.id), (*service, *it)))
        .collect();
    let instances = unique.keys().cloned().collect();
    if !scale {
        return Ok(Intent::services(Command::Kill { instances, wipe }, 200, Body::Json(body)));
    }
    let mut services = BTreeMap::new();
    for (service, _) in unique.values().filter(|(_, it)| it.stopping.is_none()) {
        let definition = services
            .entry(&service.id)
            .or_insert_with(|| Intent::version(&service.id, &service.current));
        let Scale::Count(count) = &mut definition.scale else {
            return Err(Error::BadRequest(format!(
                "{} runs on every agent, and cannot be scaled",
                service.id
            )));
        };
        *count = count.saturating_sub(1);
    }
    let change = Change {
        services: services.into_values().collect(),
        stopped: instances,
        ..Change::default()
    };
    Intent::deploy(request, change, 200, Body::Deployment)
}

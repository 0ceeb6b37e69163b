//! Kills instances, and optionally scales down or destroys their volumes.

use std::collections::BTreeMap;

use scheduler_core::model::{Instance, Kind, Path, Scale, Service};
use scheduler_core::services::{Change, Command};
use serde_json::{Value, json};

use super::write::{Body, Converter, Intent};
use crate::definition::of_version;
use crate::error::Error;
use crate::json::Fields;
use crate::task::parse_instance;
use crate::views::{Context, pods, tasks};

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
    converter: &Converter<'_>,
    app: &Path,
    task: Option<&str>,
) -> Result<Intent, Error> {
    let context = converter.context;
    let service = context.service(app, Kind::App)?;
    if let Some(id) = task {
        let victim = find(context, id, Kind::App)
            .filter(|(it, _)| it.id == *app)
            .ok_or_else(|| unknown(id))?;
        return kill(
            converter,
            &[victim],
            json!({"task": tasks::task(context, victim.0, victim.1)}),
        );
    }
    let is_on_host = |it: &Instance| {
        converter
            .request
            .parameters("host")
            .all(|host| host == "*" || host == tasks::hostname(context, it.agent))
    };
    let victims: Vec<Victim<'_>> = service
        .instances
        .values()
        .filter(|it| is_on_host(it))
        .map(|it| (&**service, &**it))
        .collect();
    kill_tasks(converter, &victims)
}

pub(super) fn listed(converter: &Converter<'_>) -> Result<Intent, Error> {
    let ids = converter.request.body["ids"]
        .as_array()
        .ok_or_else(|| Error::invalid("/ids", "must be a list of task ids"))?;
    kill_tasks(
        converter,
        &ids.iter()
            .filter_map(|id| find(converter.context, id.text(), Kind::App))
            .collect::<Vec<_>>(),
    )
}

pub(super) fn of_pod(
    converter: &Converter<'_>,
    pod: &Path,
    instance: Option<&str>,
) -> Result<Intent, Error> {
    let context = converter.context;
    context.service(pod, Kind::Pod)?;
    let ids = instance.map_or_else(
        || converter.request.body.items().iter().map(Fields::text).collect(),
        |id| vec![id],
    );
    let victim = |id: &&str| {
        find(context, id, Kind::Pod).filter(|(it, _)| it.id == *pod).ok_or_else(|| unknown(id))
    };
    let victims = ids.iter().map(victim).collect::<Result<Vec<_>, _>>()?;
    let mut rendered = victims.iter().map(|(service, it)| pods::instance(context, service, it));
    let body =
        if instance.is_some() { rendered.next().unwrap_or_default() } else { rendered.collect() };
    kill(converter, &victims, body)
}

fn kill_tasks(converter: &Converter<'_>, victims: &[Victim<'_>]) -> Result<Intent, Error> {
    let rendered: Value =
        victims.iter().map(|(service, it)| tasks::task(converter.context, service, it)).collect();
    kill(converter, victims, json!({"tasks": rendered}))
}

fn kill(converter: &Converter<'_>, victims: &[Victim<'_>], body: Value) -> Result<Intent, Error> {
    let (scale, wipe) =
        (converter.request.flag("scale", false)?, converter.request.flag("wipe", false)?);
    if scale && wipe {
        return Err(Error::BadRequest("You cannot use scale and wipe at the same time.".into()));
    }
    let unique: BTreeMap<_, _> = victims
        .iter()
        .map(|(service, it)| ((service.id.clone(), it.id), (*service, *it)))
        .collect();
    let instances = unique.keys().cloned().collect();
    if !scale {
        return Ok(Intent {
            command: Command::Kill { instances, wipe },
            status: 200,
            body: Body::Fixed(body),
        });
    }
    let mut services = BTreeMap::new();
    for (service, _) in unique.values().filter(|(_, it)| it.stopping.is_none()) {
        let definition = services
            .entry(&service.id)
            .or_insert_with(|| of_version(&service.id, &service.current));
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
    converter.deploy(change, 200, Body::Deployment)
}

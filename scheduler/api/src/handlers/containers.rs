//! Stops, starts, restarts, signals and recreates the containers of a group's services.

use std::collections::BTreeSet;
use std::sync::Arc;

use routes::types::{ControlAction, ControlGroup};
use scheduler_admission::data::check_writers;
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, signal};
use scheduler_core::model::{Kind, Path, Service, Version};
use scheduler_core::services::{
    Change, Command, Definition, Treatment, decide, is_in_contact, keeps_containers,
};

const SIGKILL: i32 = 9;

/// A validated request.
#[derive(Clone, Copy)]
struct Control {
    action: ControlAction,
    signal: i32,
    timeout: Option<u32>,
}

pub(super) fn control(
    reader: &mut Reader<'_>,
    request: &Request,
    group: &Path,
    body: ControlGroup,
) -> Result<Intent, Error> {
    let (context, ControlGroup { services, action, signal: name, timeout }) =
        (reader.context, body);
    let number = name.as_deref().map_or(Some(SIGKILL), signal);
    let number =
        number.ok_or_else(|| Error::invalid("/signal", "must be a signal, such as SIGHUP"))?;
    let ids: Vec<Path> =
        services.iter().map_while(|id| reader.id(id, group, "/services")).collect();
    let control = Control { action, signal: number, timeout };
    let mut change = changes(context, ids.clone(), control, Service::working_version)?;
    // Another service may have taken over a port or a name of the working version, and that must not prevent a stop.
    if matches!(action, ControlAction::Stop | ControlAction::Kill)
        && has_conflict(context, request, &change)
    {
        change = changes(context, ids, control, |service| &service.current)?;
    }
    Intent::deploy(request, change, 200, Body::Deployment)
}

/// Returns whether a change gives up a failed update, and the earlier definitions have become invalid.
fn has_conflict(context: Context<'_>, request: &Request, change: &Change) -> bool {
    let mut changed = change.services.iter().filter_map(|own| context.state.service(&own.id));
    changed.any(|service| service.working_version().at != service.current.at) && {
        let command = Command::Change(Change { force: true, ..change.clone() });
        decide(context.state, context.view.now, 0, &command).is_err()
            || check_writers(
                context.state,
                request,
                &scheduler_admission::Command::Services(command),
            )
            .is_err()
    }
}

/// Applies an action to one version of each service.
fn changes(
    context: Context<'_>,
    mut pending: Vec<Path>,
    Control { action, signal: number, timeout }: Control,
    version_of: fn(&Service) -> &Arc<Version>,
) -> Result<Change, Error> {
    let (mut change, mut visited) = (Change::default(), BTreeSet::new());
    while let Some(id) = pending.pop() {
        let service = context.any_service(&id)?;
        if !visited.insert(id.clone()) {
            continue;
        }
        if service.current.spec.kind == Kind::Pod {
            return Err(Error::Conflict(format!("{id} is a pod; scale or restart it instead")));
        }
        let version = version_of(service);
        let mut spec = service.started_spec_of(version, context.view.cluster);
        match action {
            ControlAction::Start => pending.extend(stopped_prerequisites(context, &id, version)),
            ControlAction::Restart => change.treatments.extend([(id.clone(), Treatment::Keep)]),
            ControlAction::Stop => {
                (spec.lifecycle.stopped, spec.lifecycle.stop_timeout) = (true, timeout);
            }
            ControlAction::Kill => {
                change.treatments.insert(id.clone(), Treatment::Signal(number));
                if number != SIGKILL {
                    check_delivery(context, service)?;
                    continue;
                }
                (spec.lifecycle.stopped, spec.lifecycle.stop_timeout) = (true, Some(0));
            }
        }
        let (spec, restart) = (Arc::new(spec), action == ControlAction::Restart);
        change.services.push(Definition { spec, restart, ..Intent::version(&id, version) });
    }
    Ok(change)
}

fn stopped_prerequisites(context: Context<'_>, id: &Path, version: &Version) -> Vec<Path> {
    let all = version.spec.lifecycle.waits_for.iter();
    let ids = all.filter_map(|it| id.parent()?.join(&it.service).ok());
    ids.filter(|id| context.state.service(id).is_some_and(|it| it.current.spec.lifecycle.stopped))
        .collect()
}

/// Rejects a signal that an instance would not receive.
fn check_delivery(context: Context<'_>, service: &Service) -> Result<(), Error> {
    let (cluster, mut instances) = (context.view.cluster, service.instances.values());
    match instances.find(|it| {
        !(it.is_stopped() || is_in_contact(cluster, it) && keeps_containers(context.view, it.agent))
    }) {
        Some(it) => Err(Error::Conflict(format!(
            "agent {} is out of contact, or runs Apache Mesos",
            context.hostname(it.agent)
        ))),
        None => Ok(()),
    }
}

/// Applies the parameters `recreate`, `renew` and `noRecreate` to the definitions of existing services.
pub(super) fn recreate(
    context: Context<'_>,
    request: &Request,
    change: &mut Change,
) -> Result<(), Error> {
    let [recreated, renewed] =
        ["recreate", "renew"].map(|name| request.parameters(name).collect::<BTreeSet<_>>());
    let keeps = request.flag("noRecreate", false)?;
    for definition in &mut change.services {
        let Some(service) = context.state.service(&definition.id) else { continue };
        let id = service.id.as_str();
        definition.restart |= recreated.contains(id) || renewed.contains(id);
        if renewed.contains(id) {
            change.treatments.insert(service.id.clone(), Treatment::Renew);
        } else if keeps
            && service.current.spec.kind == Kind::App
            && service.current.spec.fingerprint != definition.spec.fingerprint
        {
            definition.spec = Arc::new(service.current.spec.started());
        }
    }
    Ok(())
}

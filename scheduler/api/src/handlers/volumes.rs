//! The routes that list, move and destroy the volumes of services.

use std::collections::BTreeSet;

use routes::types::{MoveVolumes, UndefinedWorkloads, Volumes, WipeVolumes};
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request};
use scheduler_core::model::{Path, PathError, Uuid};
use scheduler_core::services::Command;
use scheduler_core::volumes::{Listed, VolumeState, list_of};

use super::Route;
use crate::views::volumes as views;

const OWNER_BYTES_MAX: usize = 1024;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(routes::VOLUMES, list),
        Route::get(routes::UNDEFINED, undefined),
        Route::change(routes::WIPE_VOLUMES, wipe),
        Route::change(routes::MOVE_VOLUMES, move_volumes),
        Route::action(routes::ACCEPT_VOLUMES, |_, _, id| {
            Ok(Intent::services(Command::AcceptVolumes(path("/id", id)?), 204, Body::Empty))
        }),
        Route::action(routes::CONFIRM_RESTORE, |_, _, _| {
            Ok(Intent::services(Command::ConfirmRestore, 204, Body::Empty))
        }),
    ]
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of a handler")]
fn list(context: Context<'_>, _: &str) -> Result<Volumes, Error> {
    Ok(Volumes {
        volumes: views::visible(context).map(|it| views::volume(context, &it)).collect(),
        kept_containers: views::kept_containers(context),
        accepts_metadata: true,
        has_level_7: true,
        has_level_8: context.view.cluster.cluster.feature_level
            >= statemachine::cluster::FeatureLevel::SAFE_DEFAULTS,
    })
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of a handler")]
fn undefined(context: Context<'_>, _: &str) -> Result<UndefinedWorkloads, Error> {
    Ok(UndefinedWorkloads { workloads: views::undefined(context) })
}

fn path(field: &str, id: &str) -> Result<Path, Error> {
    let id: Path =
        id.parse().map_err(|error: PathError| Error::invalid(field, error.to_string()))?;
    if id.is_root() { Err(Error::invalid(field, "must name a service")) } else { Ok(id) }
}

fn retained(context: Context<'_>, id: &Path) -> Vec<Listed> {
    let mut all = list_of(context.state, context.view.cluster, id);
    all.retain(|it| {
        it.is_retained && it.state != VolumeState::Destroying && context.may_view_volume(it)
    });
    all
}

/// Finds a group volume by its name or id. Of several with one name, a lost one goes first.
fn group_volume(context: Context<'_>, group: &Path, text: &str) -> Result<Option<Uuid>, Error> {
    let mut all = list_of(context.state, context.view.cluster, group);
    all.retain(|it| {
        (*it.name == *text || Uuid::parse(text) == Some(it.instance))
            && it.is_group
            && it.state != VolumeState::Destroying
            && context.may_view_volume(it)
    });
    let lost = all.iter().find(|it| it.state == VolumeState::Lost);
    if lost.is_none() && all.len() > 1 {
        let describe = |it: &Listed| format!("{} on {}", it.instance, context.hostname(it.agent));
        let ids: Vec<_> = all.iter().map(describe).collect();
        return Err(Error::Conflict(format!(
            "'{text}' is ambiguous; pass the id {}",
            ids.join(" or ")
        )));
    }
    Ok(lost.or(all.first()).map(|it| it.instance))
}

fn none_retained(id: &Path) -> Error {
    Error::NotFound(format!("Service '{id}' has no retained volumes"))
}

fn wipe(
    reader: &mut Reader<'_>,
    _: &Request,
    id: &str,
    body: WipeVolumes,
) -> Result<Intent, Error> {
    let (context, id) = (reader.context, path("/id", id)?);
    let retained = retained(context, &id).into_iter().map(|it| (it.instance, it.index));
    let instances: BTreeSet<Uuid> = match body.instance {
        None => retained.map(|(instance, _)| instance).collect(),
        Some(text) => {
            if let Some(volume) = group_volume(context, &id, &text)? {
                [volume].into()
            } else {
                let service =
                    context.state.services.get(&id).filter(|it| context.may_view_service(it));
                let own = service.into_iter().flat_map(|it| it.instances.values());
                [find(&id, &text, own.map(|it| (it.id, it.index)).chain(retained))?].into()
            }
        }
    };
    if instances.is_empty() {
        return Err(none_retained(&id));
    }
    let instances = instances.into_iter().map(|it| (id.clone(), it)).collect();
    Ok(Intent::services(Command::Wipe(instances), 204, Body::Empty))
}

/// Finds the one instance that an index, a UUID or an instance id names.
fn find(
    service: &Path,
    text: &str,
    instances: impl Iterator<Item = (Uuid, Option<u32>)>,
) -> Result<Uuid, Error> {
    let uuid = Uuid::parse(text.strip_prefix(&service.task_prefix()).unwrap_or(text));
    let is_named = |(id, index): &(Uuid, Option<u32>)| {
        Some(*id) == uuid || index.is_some_and(|it| text.parse() == Ok(it))
    };
    let mut found: BTreeSet<Uuid> = instances.filter(is_named).map(|(id, _)| id).collect();
    if found.len() > 1 {
        let ids: Vec<String> = found.iter().map(Uuid::to_string).collect();
        let cause = format!("Several instances have this index; name one of {}", ids.join(", "));
        return Err(Error::Conflict(cause));
    }
    found
        .pop_first()
        .ok_or_else(|| Error::NotFound(format!("Service '{service}' has no such instance")))
}

fn move_volumes(
    reader: &mut Reader<'_>,
    _: &Request,
    id: &str,
    body: MoveVolumes,
) -> Result<Intent, Error> {
    let (context, from, to) = (reader.context, path("/id", id)?, path("/to", &body.to)?);
    if body.owner.as_ref().is_some_and(|it| !(1..=OWNER_BYTES_MAX).contains(&it.len())) {
        return Err(Error::invalid("/owner", format!("must have 1 to {OWNER_BYTES_MAX} bytes")));
    }
    // A service that still exists is reported as a conflict.
    if retained(context, &from).is_empty() && context.any_service(&from).is_err() {
        return Err(none_retained(&from));
    }
    let command = Command::AssignVolumes { from, to, owner: body.owner.map(Into::into) };
    Ok(Intent::services(command, 204, Body::Empty))
}

//! Creates, replaces, scales and deletes groups.

use std::collections::BTreeSet;

use scheduler_core::model::{Kind, Path, Scale};
use scheduler_core::services::Change;
use serde_json::Value;

use scheduler_admission::json::Fields;
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, is_foreign, schema};

use crate::definition::{dependency, read};
use crate::views::visibility::with_hidden_fields;

const FIELDS: [&str; 8] =
    ["id", "apps", "groups", "pods", "dependencies", "scaleBy", "version", "enforceRole"];

pub(super) fn define(
    reader: &mut Reader<'_>,
    request: &Request,
    base: &Path,
) -> Result<Intent, Error> {
    let (state, body) = (reader.context.state, &request.body);
    let is_creation = request.method == "POST";
    let id = group_id(base, &body["id"], is_creation)?;
    reader.context.authorize_path(&id)?;
    let exists = id.is_root() || state.groups.contains_key(&id);
    if is_creation && state.service(&id).is_some() {
        return Err(Error::Conflict(format!("An app with the path {id} already exists.")));
    }
    if is_creation && (state.services_in(&id).next().is_some() || exists && !id.is_root()) {
        return Err(Error::Conflict(format!(
            "Group {id} is already created. Use PUT to change this group."
        )));
    }
    let mut change = Change::default();
    if let Some(factor) = body.get("scaleBy").filter(|it| !it.is_null()) {
        let factor = schema::number(factor)
            .filter(|it| *it >= 0.0)
            .ok_or_else(|| Error::invalid("/scaleBy", "must be a number of at least 0"))?;
        if !exists {
            return Err(Error::NotFound(format!("Group '{id}' does not exist")));
        }
        for service in state.services_in(&id) {
            let Scale::Count(count) = service.current.scale else { continue };
            let mut definition = Intent::version(&service.id, &service.current);
            definition.scale = Scale::Count((f64::from(count) * factor).ceil() as u32);
            change.services.push(definition);
        }
    } else if !body["version"].is_null() && body["apps"].is_null() && body["groups"].is_null() {
        return Err(Error::invalid(
            "/version",
            "is not supported for groups: roll back the deployment or each app",
        ));
    } else {
        replace(reader, request, (&id, body), "", &mut change);
        check_ids(state, &change)?;
    }
    let (status, body) =
        if is_creation { (201, Body::Created(id)) } else { (200, Body::Deployment) };
    Intent::deploy(request, change, status, body)
}

/// Rejects a group that would have the id of a service.
fn check_ids(state: &scheduler_core::State, change: &Change) -> Result<(), Error> {
    let deleted: BTreeSet<&Path> = change.deleted.iter().collect();
    let defined: BTreeSet<&Path> = change.services.iter().map(|it| &it.id).collect();
    let is_service =
        |id: &&Path| defined.contains(id) || state.service(id).is_some() && !deleted.contains(id);
    match change.groups.iter().map(|(id, _)| id).find(is_service) {
        Some(id) => Err(Error::invalid("/id", format!("{id} is the id of a service"))),
        None => Ok(()),
    }
}

/// Resolves the id of the document. A wrong one must not fall back to `base`, whose apps would be deleted.
fn group_id(base: &Path, given: &Value, is_creation: bool) -> Result<Path, Error> {
    if given.is_null() {
        return Ok(base.clone());
    }
    let text = &schema::text(given).ok_or_else(|| Error::invalid("/id", "must be a string"))?;
    if is_creation || base.is_root() {
        return base.join(text).map_err(|error| Error::invalid("/id", error.to_string()));
    }
    // A PUT to a group's own path may repeat it, in full or relative to an enclosing group.
    let is_same =
        base.ancestors().chain([base.clone()]).any(|it| it.join(text).is_ok_and(|it| it == *base));
    is_same
        .then(|| base.clone())
        .ok_or_else(|| Error::invalid("/id", format!("must be {base}, as in the URL")))
}

/// Replaces the apps, groups and dependencies that a document lists. The length of a path limits the recursion.
fn replace(
    reader: &mut Reader<'_>,
    request: &Request,
    (id, group): (&Path, &Value),
    path: &str,
    change: &mut Change,
) {
    let (state, report) = (reader.context.state, &mut reader.report);
    if report.is_full() {
        return;
    }
    if !group.is_object() {
        return report.error(format!("{path}/"), "must be an object");
    }
    for (field, value) in group.entries().filter(|(field, _)| !FIELDS.contains(&field.as_str())) {
        report.unknown(path, field, value);
    }
    for field in ["apps", "pods", "groups", "dependencies"]
        .into_iter()
        .filter(|it| !group[*it].is_null() && !group[*it].is_array())
    {
        report.error(format!("{path}/{field}"), "must be a list");
    }
    if schema::text(&group["enforceRole"]).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        report.error(
            format!("{path}/enforceRole"),
            "is not supported: set role in each service, and restrict roles with ACLs",
        );
    }
    let mut dependencies = state
        .groups
        .get(id)
        .filter(|_| group["dependencies"].is_null())
        .map_or_default(|it| it.dependencies.clone());
    for (index, text) in group["dependencies"].items().iter().enumerate() {
        match schema::text(text).map(|it| dependency(id, &it)) {
            Some(Ok(dependency)) => dependencies.push(dependency),
            _ => report.error(
                format!("{path}/dependencies({index})"),
                "must be the id of a service or group",
            ),
        }
    }
    change.groups.push((id.clone(), dependencies));

    let mut listed = BTreeSet::new();
    for (kind, field) in [(Kind::App, "apps"), (Kind::Pod, "pods")] {
        for (index, it) in group[field].items().iter().enumerate() {
            // Marathon lists the status of a pod, with its definition in `spec`.
            let it = it.get("spec").filter(|_| kind == Kind::Pod).unwrap_or(it);
            let own = id.join(it["id"].text()).unwrap_or_else(|_| id.clone());
            let it = &*with_hidden_fields(reader.context, request, &own, it);
            let definition = read(reader, kind, it, (id, &format!("{path}/{field}({index})")));
            listed
                .extend(definition.iter().flat_map(|it| it.id.ancestors().chain([it.id.clone()])));
            change.services.extend(definition);
        }
    }
    for (index, child) in group["groups"].items().iter().enumerate() {
        let path = format!("{path}/groups({index})");
        match schema::text(&child["id"]).map(|it| id.join(&it)) {
            Some(Ok(own)) if own.ancestors().any(|it| it == *id) => {
                replace(reader, request, (&own, child), &path, change);
                listed.extend(own.ancestors().chain([own]));
            }
            _ => {
                reader
                    .report
                    .error(format!("{path}/id"), format!("must be a valid id within {id}"));
            }
        }
    }
    delete_omitted(reader.context, id, group, &listed, change);
}

/// Deletes the apps and groups that a group's lists omit. Marathon's clients know no pods, so those stay. So do
/// the services of another team, which the client could not have listed.
fn delete_omitted(
    context: Context<'_>,
    id: &Path,
    group: &Value,
    listed: &BTreeSet<Path>,
    change: &mut Change,
) {
    let state = context.state;
    let is_omitted =
        |member: &&Path| member.parent().as_ref() == Some(id) && !listed.contains(*member);
    if group["apps"].is_array() {
        let apps = state
            .services_in(id)
            .filter(|it| it.current.spec.kind == Kind::App && !is_foreign(context, it));
        change.deleted.extend(apps.map(|it| &it.id).filter(is_omitted).cloned());
    }
    if group["groups"].is_array() {
        let is_own = |id: &&Path| !state.services_in(id).any(|it| is_foreign(context, it));
        let omitted = state.groups_in(id).map(|(id, _)| id).filter(is_omitted);
        change.deleted_groups.extend(omitted.filter(is_own).cloned());
    }
}

pub(super) fn delete(context: Context<'_>, request: &Request, id: Path) -> Result<Intent, Error> {
    context.authorize_path(&id)?;
    if !id.is_root() && !context.state.groups.contains_key(&id) {
        return Err(Error::NotFound(format!("Group '{id}' does not exist")));
    }
    Intent::deploy(
        request,
        Change { deleted_groups: vec![id], ..Change::default() },
        200,
        Body::Deployment,
    )
}

//! Creates, updates and deletes apps and pods.

use scheduler_admission::json::Fields;
use scheduler_admission::{Body, Context, Error, Intent, Reader, Request, schema};
use scheduler_core::model::{Kind, Path};
use scheduler_core::services::{Change, Definition};
use serde_json::Value;

use crate::definition::{merge, read, with_instances};
use crate::views::visibility::with_hidden_fields;

/// Returns the error for a document that could not be read. The reader has the cause.
fn unread() -> Error {
    Error::invalid("/", "is not valid")
}

fn change(services: Vec<Definition>) -> Change {
    Change { services, ..Change::default() }
}

pub(super) fn create(
    reader: &mut Reader<'_>,
    request: &Request,
    kind: Kind,
) -> Result<Intent, Error> {
    let definition = read(reader, kind, &request.body, (&Path::root(), "")).ok_or_else(unread)?;
    let id = definition.id.clone();
    if reader.context.state.service(&id).is_some() {
        return Err(Error::Conflict(format!("An app with id [{id}] already exists.")));
    }
    Intent::deploy(request, change(vec![definition]), 201, Body::Service(id))
}

pub(super) fn update(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &Path,
    kind: Kind,
) -> Result<Intent, Error> {
    let status = if reader.context.state.service(id).is_some() { 200 } else { 201 };
    let definition = updated(reader, request, (id, kind), &request.body, "")?;
    let body = match (kind, status) {
        (Kind::Pod, _) => Body::Service(id.clone()),
        (Kind::App, 201) => Body::Created(id.clone()),
        (Kind::App, _) => Body::Deployment,
    };
    Intent::deploy(request, change(vec![definition]), status, body)
}

pub(super) fn update_many(reader: &mut Reader<'_>, request: &Request) -> Result<Intent, Error> {
    let updates = request.body.as_array();
    let updates = updates.ok_or_else(|| Error::invalid("/", "must be a list of apps"))?;
    let mut services = Vec::new();
    for (index, update) in updates.iter().enumerate() {
        if reader.is_exhausted() {
            break;
        }
        let path = format!("/({index})");
        let cause = match schema::text(&update["id"]).map(|it| it.parse::<Path>()) {
            None => "is required".into(),
            Some(Err(error)) => error.to_string(),
            Some(Ok(id)) if reader.has_read(id.as_str()) => {
                "occurs more than once in the request".into()
            }
            Some(Ok(id)) => {
                match updated(reader, request, (&id, Kind::App), update, &path) {
                    Ok(definition) => services.push(definition),
                    Err(error) if reader.report.errors.is_empty() => return Err(error),
                    Err(_) => {}
                }
                continue;
            }
        };
        reader.report.error(format!("{path}/id"), cause);
    }
    Intent::deploy(request, change(services), 200, Body::Deployment)
}

/// Returns the definition after a PUT or PATCH.
fn updated(
    reader: &mut Reader<'_>,
    request: &Request,
    (id, kind): (&Path, Kind),
    update: &Value,
    path: &str,
) -> Result<Definition, Error> {
    let context = reader.context;
    context.authorize_path(id)?;
    if !update.is_object() {
        return Err(Error::invalid(format!("{path}/"), "must be an object"));
    }
    let is_version_only = update
        .entries()
        .all(|(field, value)| matches!(field.as_str(), "id" | "version") || value.is_null());
    if let Some(text) = update["version"].as_str().filter(|_| is_version_only) {
        return Ok(Intent::version(id, context.version(context.service(id, kind)?, text)?));
    }
    let is_patch = request.method == "PATCH";
    let is_partial = kind == Kind::App && (is_patch || request.flag("partialUpdate", true)?);
    let stored = match context.service(id, kind) {
        Ok(service) => Some(&service.current),
        Err(error) if is_patch => return Err(error),
        Err(_) if context.state.service(id).is_some() => {
            return Err(Error::Conflict(format!("The id {id} is in use")));
        }
        Err(_) => None,
    };
    let update = &*with_hidden_fields(context, request, id, update);
    let mut document = match stored.filter(|_| is_partial) {
        Some(stored) => merge(with_instances(id, &stored.spec, stored.scale), update),
        None => update.clone(),
    };
    document.set("id", id.as_str());
    read(reader, kind, &document, (&Path::root(), path)).ok_or_else(unread)
}

pub(super) fn delete(
    context: Context<'_>,
    request: &Request,
    id: &Path,
    kind: Kind,
) -> Result<Intent, Error> {
    let deleted = vec![context.service(id, kind)?.id.clone()];
    let (status, body) =
        if kind == Kind::App { (200, Body::Deployment) } else { (202, Body::Empty) };
    let change = Change { deleted, force: kind == Kind::App, ..Change::default() };
    Intent::deploy(request, change, status, body)
}

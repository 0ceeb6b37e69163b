//! Creates, updates and deletes apps and pods.

use scheduler_core::model::{Kind, Path};
use scheduler_core::services::{Change, Definition};
use serde_json::Value;

use super::read::version;
use super::write::{Body, Converter, Intent};
use crate::definition::{merge, of_version, with_instances};
use crate::error::Error;
use crate::json::Fields;

pub(super) fn create(converter: &mut Converter<'_>, kind: Kind) -> Result<Intent, Error> {
    let definition = converter
        .reader
        .read(kind, &converter.request.body, &Path::root(), "")
        .ok_or_else(Converter::invalid)?;
    let id = definition.id.clone();
    if converter.context.state.service(&id).is_some() {
        return Err(Error::Conflict(format!("An app with id [{id}] already exists.")));
    }
    converter.deploy(
        Change { services: vec![definition], ..Change::default() },
        201,
        Body::Service(id),
    )
}

pub(super) fn update(
    converter: &mut Converter<'_>,
    id: &Path,
    kind: Kind,
) -> Result<Intent, Error> {
    let status = if converter.context.state.service(id).is_some() { 200 } else { 201 };
    let definition = updated(converter, id, kind, &converter.request.body, "")?;
    let body = if kind == Kind::App { Body::Deployment } else { Body::Service(id.clone()) };
    converter.deploy(Change { services: vec![definition], ..Change::default() }, status, body)
}

pub(super) fn update_many(converter: &mut Converter<'_>) -> Result<Intent, Error> {
    let updates = converter
        .request
        .body
        .as_array()
        .ok_or_else(|| Error::invalid("/", "must be a list of apps"))?;
    let mut services = Vec::new();
    for (index, update) in updates.iter().enumerate() {
        let path = format!("/({index})");
        match update["id"].as_str().map(str::parse::<Path>) {
            None => converter.reader.report.error(format!("{path}/id"), "is required"),
            Some(Err(error)) => {
                converter.reader.report.error(format!("{path}/id"), error.to_string());
            }
            Some(Ok(id)) => match updated(converter, &id, Kind::App, update, &path) {
                Ok(definition) => services.push(definition),
                Err(error) if converter.reader.report.errors.is_empty() => return Err(error),
                Err(_) => {}
            },
        }
    }
    converter.deploy(Change { services, ..Change::default() }, 200, Body::Deployment)
}

/// Returns the definition after a PUT or PATCH.
fn updated(
    converter: &mut Converter<'_>,
    id: &Path,
    kind: Kind,
    update: &Value,
    path: &str,
) -> Result<Definition, Error> {
    let (context, request) = (converter.context, converter.request);
    if !update.is_object() {
        return Err(Error::invalid(format!("{path}/"), "must be an object"));
    }
    let is_version_only = update
        .entries()
        .all(|(field, value)| matches!(field.as_str(), "id" | "version") || value.is_null());
    if let Some(text) = update["version"].as_str().filter(|_| is_version_only) {
        return Ok(of_version(id, version(context, context.service(id, kind)?, text)?));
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
    let mut document = match stored.filter(|_| is_partial) {
        Some(stored) => merge(with_instances(&stored.spec, stored.scale), update),
        None => update.clone(),
    };
    document.set("id", id.as_str());
    converter.reader.read(kind, &document, &Path::root(), path).ok_or_else(Converter::invalid)
}

pub(super) fn delete(converter: &Converter<'_>, id: &Path, kind: Kind) -> Result<Intent, Error> {
    let deleted = vec![converter.context.service(id, kind)?.id.clone()];
    let (status, body) =
        if kind == Kind::App { (200, Body::Deployment) } else { (202, Body::Empty) };
    converter.deploy(
        Change { deleted, force: kind == Kind::App, ..Change::default() },
        status,
        body,
    )
}

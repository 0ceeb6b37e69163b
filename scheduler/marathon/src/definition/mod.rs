//! Translates between the document of an app or pod and the typed definition.

mod app;
mod checks;
mod defaults;
mod describe;
mod legacy;
mod locate;
mod pod;
mod policy;
mod rules;
mod shape;
mod stored;
mod template;

use scheduler_admission::json::Fields;
use scheduler_admission::schema::normalize;
use scheduler_admission::{Intent, Reader, Source};
use scheduler_core::model::{Kind, Path, Scale, Spec};
use scheduler_core::services::Definition;
use serde_json::Value;

pub(crate) use self::legacy::merge;
use self::shape::Shape;
use self::stored::omit_empty_constraints;
pub use self::stored::stored_template;
use crate::schema;

/// Reads one document whose id is relative to `group`. Errors are reported below `path`.
pub(crate) fn read(
    reader: &mut Reader<'_>,
    kind: Kind,
    given: &Value,
    (group, path): (&Path, &str),
) -> Option<Definition> {
    if reader.is_exhausted() {
        return None;
    }
    let errors = reader.report.errors.len();
    let mut document = normalize(schema::of(kind), given, path, &mut reader.report);
    let id = document["id"].as_str().and_then(|it| reader.id(it, group, &format!("{path}/id")));
    // The remaining rules assume the types, and would repeat these errors.
    let id = id.filter(|_| reader.report.errors.len() == errors)?;
    document.set("id", id.as_str());
    defaults::apply(reader, kind, &id, &mut document, path);
    let instances = match kind {
        Kind::App => {
            app::complete(reader, (group, &id), &mut document, path);
            document.extract("instances")
        }
        Kind::Pod => {
            pod::complete(&mut document, path, &mut reader.report);
            document["scaling"].extract("instances")
        }
    };
    let template = template::of(&Shape::of(kind, &document));
    policy::complete(reader, kind, &mut document, &template);
    document.sort_all_objects();
    let shape = Shape::of(kind, &document);
    rules::check(&shape, path, &mut reader.report);
    let mut definition = policy::definition(&shape, template, instances.number() as u32);
    let scaling = if kind == Kind::Pod { &given["scaling"] } else { given };
    if reader.keeps_scale && scaling["instances"].is_null() {
        definition.instances = None;
    }
    let locate = |field: &str| format!("{path}{}", locate::path(&shape, field));
    let source = Source { document: document.to_string().into_bytes(), locate: &locate };
    let read =
        reader.service(definition, source).filter(|_| reader.report.errors.len() == errors)?;
    keep_settings(reader, read, &document, path)
}

/// Resolves a dependency. As in Marathon, `..` at the root stays there.
pub(crate) fn dependency(
    base: &Path,
    text: &str,
) -> Result<Path, scheduler_core::model::PathError> {
    let mut path = if text.starts_with('/') { Path::root() } else { base.clone() };
    for segment in text.split('/').filter(|it| !it.is_empty()) {
        path = if segment == ".." { path.parent().unwrap_or(path) } else { path.join(segment)? };
    }
    Ok(path)
}

/// Protects a service of another API from a client that reads it here, changes it and sends it back.
fn keep_settings(
    reader: &mut Reader<'_>,
    read: Definition,
    given: &Value,
    path: &str,
) -> Option<Definition> {
    let existing = reader.context.state.service(&read.id).map(|it| &it.current);
    let Some(current) = existing.filter(|it| it.spec.definition.is_empty()) else {
        return Some(read);
    };
    let mut shown = document(&read.id, &current.spec);
    shown["mesolith"].set("perAgent", read.scale == Scale::PerAgent);
    if shown == *given {
        return Some(Definition { scale: read.scale, ..Intent::version(&read.id, current) });
    }
    if template::of(&Shape::of(current.spec.kind, &shown)) == *current.spec.template
        && current.spec.lifecycle == read.spec.lifecycle
    {
        return Some(read);
    }
    let cause = "the service has settings that Marathon's format lacks; change it with the command \
                 that defined it, or remove it first";
    reader.report.error(format!("{path}/"), cause);
    None
}

/// Returns the normalized document of a definition, without its instance count.
pub fn document(id: &Path, spec: &Spec) -> Value {
    serde_json::from_slice(&spec.definition).unwrap_or_else(|_| describe::document(id, spec))
}

/// Returns the document that would define a version again.
pub fn with_instances(id: &Path, spec: &Spec, scale: Scale) -> Value {
    let mut document = document(id, spec);
    match (scale, spec.kind, document.get_mut("scaling")) {
        (Scale::Count(count), Kind::Pod, Some(scaling)) => scaling.set("instances", count),
        (Scale::Count(count), ..) => document.set("instances", count),
        (Scale::PerAgent, ..) => document["mesolith"].set("perAgent", true),
    }
    document
}

//! Shortens the JSON form of a typed definition.

use scheduler_admission::json::Fields;
use serde_json::Value;

/// Moves the fields of the template to the top and, unless it is a pod, those of its container.
pub(super) fn flatten(mut definition: Value) -> Value {
    let mut template = definition.extract("template");
    let own = if template["pod"].is_null() { template.extract("containers") } else { Value::Null };
    for (key, value) in template.entries().chain(own[0].entries()) {
        definition.set(key, value.clone());
    }
    definition
}

/// Removes the digests of uploaded files from the result of [`flatten`]. They are compared by their paths.
pub(super) fn without_files(mut fields: Value) -> Value {
    if let Some(Value::Array(containers)) = fields.get_mut("containers") {
        *containers = containers.drain(..).map(without_files).collect();
    }
    if let Value::Array(mut mounts) = fields.extract("mounts") {
        mounts.retain_mut(|mount| {
            let source = &mut mount["source"];
            if let Some(volume) = source.get_mut("group") {
                volume.extract("seed");
                volume.extract("origin");
                volume.extract("checkout");
                volume.extract("kind");
            }
            source["file"].is_null() && source["directory"].entries().next().is_none()
        });
        fields.set("mounts", (!mounts.is_empty()).then_some(mounts));
    }
    fields
}

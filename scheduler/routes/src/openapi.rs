//! Generates the `OpenAPI` description from the table.

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use crate::route::{Permission, Retry, Route, STREAMED};
use crate::table::{self, WORKLOADS};
use crate::types::{PROBLEM_JSON, Problem};

/// Describes the routes below a prefix, which is empty for all.
pub fn description(prefix: &str) -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|it| it.definitions_path = "/components/schemas".into());
    let (mut generator, mut paths) = (settings.into_generator(), json!({}));
    for route in table::all() {
        if let Some(path) = route.path.strip_prefix(prefix) {
            paths[path][route.method.to_lowercase()] = operation(route, path, &mut generator);
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Mesolith", "version": env!("CARGO_PKG_VERSION")},
        "servers": [{"url": if prefix.is_empty() { "/" } else { prefix }}],
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": {"basic": {"type": "http", "scheme": "basic"}, "bearer": {"type": "http", "scheme": "bearer"}},
        },
    })
}

/// Describes a body, unless its type is `()`.
fn content(schema: &Value) -> Option<Value> {
    let media =
        if schema["format"] == "binary" { "application/octet-stream" } else { "application/json" };
    (schema["type"] != "null").then(|| json!({media: {"schema": schema}}))
}

fn operation(route: &Route, path: &str, generator: &mut SchemaGenerator) -> Value {
    let mut bodies: Vec<Value> =
        route.responses.iter().map(|schema| schema(generator).into()).collect();
    let problem = json!({"schema": generator.subschema_for::<Problem>()});
    let errors = json!({PROBLEM_JSON: problem, "application/json": problem, "text/plain": {}});
    let mut responses = json!({"default": {"description": "An error", "content": errors}});
    bodies.retain(|schema| content(schema).is_some());
    if bodies.len() < route.responses.len() {
        responses["204"] = json!({"description": "Success"});
    }
    if let Some(schema) =
        bodies.into_iter().reduce(|success, plan| json!({"anyOf": [success, plan]}))
    {
        responses["200"] = json!({"description": "Success, or the plan of a dry run", "content": content(&schema)});
    }
    let words = path.split(|c: char| !c.is_ascii_alphabetic()).filter(|it| !it.is_empty());
    let method = route.method.to_lowercase();
    let id = [method.as_str()].into_iter().chain(words).collect::<Vec<_>>().join("_");
    let permission = match route.permission {
        Permission::Acl(action) | Permission::ObjectAcl(action) => action.name().to_owned(),
        other => format!("{other:?}").to_lowercase(),
    };
    let mut operation = json!({
        "operationId": id, "summary": route.summary.trim(), "parameters": parameters(route), "responses": responses,
        "x-permission": permission, "x-retry": format!("{:?}", route.retry).to_lowercase(),
        "x-bytes-max": (route.bytes_max != STREAMED).then_some(route.bytes_max),
    });
    if let Some(content) = content(&(route.request)(generator).into()) {
        operation["requestBody"] = json!({"content": content});
    }
    operation
}

fn parameters(route: &Route) -> Vec<Value> {
    let parameter = |name: &str, place: &str| {
        let (r#type, description) = match name {
            "forceUnsatisfiable" => {
                ("boolean", "Supersedes a deployment of only this service, if it can never fit.")
            }
            "force" => ("boolean", "Supersedes the deployments that lock a service."),
            "dryRun" => ("boolean", "Returns what would happen, and changes nothing."),
            "ifVersion" => (
                "string",
                "Rejects the change with 412 unless this is the current version. `none` requires that nothing exists. \
                 As NAME@VERSION it applies to one service, job or secret, and can be repeated. A release or a rollback \
                 also takes the `version` of its dry run.",
            ),
            "checkout" => (
                "string",
                "Identifies the client's directory, as the CLI encodes it. That of another project gets 409.",
            ),
            "deploy" => (
                "boolean",
                "With false, services and jobs keep their value until they are defined again.",
            ),
            "digest" => ("string", "The SHA-256 hash of the content, in lowercase hexadecimal."),
            "arguments" => ("string", "Appended to the command."),
            "Idempotency-Key" => ("string", "A retry with the same key changes nothing."),
            "name" => ("string", "The name of a job or a namespace."),
            "run" => ("string", "The name of a job, a slash, and the number of its run."),
            "after" => ("integer", "Lists the runs with a higher number."),
            "from" if route.path.starts_with(WORKLOADS) => {
                ("integer", "The first index of the page.")
            }
            "index" => ("integer", "Lists only the attempts of this index."),
            "failed" => ("boolean", "Lists only the attempts of failed indexes."),
            "parallelism" => (
                "integer",
                "The maximum number of tasks at a time; by default that of the definition.",
            ),
            "latest" => ("boolean", "Uses the job's latest definition instead of the run's."),
            "attributes" => {
                ("boolean", "Has no effect: the archive always has ACLs and attributes.")
            }
            "parents" => ("integer", "The number of directories above the file that are included."),
            "recreate" => ("string", "The id of a service that gets new containers; repeatable."),
            "renew" => ("string", "Like `recreate`, with new anonymous volumes."),
            "origin" => {
                ("string", "`compose` if the definitions were translated from a Compose file.")
            }
            "number" | "release" if place == "query" => ("integer", "The number of a release."),
            "prefix" => ("string", "Lists only those whose id or name starts with this text."),
            "details" => ("boolean", "Adds everything about each listed service or job."),
            "brief" => (
                "boolean",
                "Lists only the latest failure among an array's attempts, and no slots or `spec` of a run.",
            ),
            "noRecreate" => ("boolean", "Only scales and starts the services that exist."),
            "destroyVolumes" => ("boolean", "Destroys the volumes of deleted services."),
            "id" | "secret" | "role" | "image" => ("string", "It may contain slashes."),
            _ => ("string", ""),
        };
        json!({"name": name, "in": place, "required": place == "path", "description": description, "schema": {"type": r#type}})
    };
    let in_path = route.path.split(['{', '}']).skip(1).step_by(2);
    let mut all: Vec<Value> = in_path.map(|name| parameter(name, "path")).collect();
    all.extend(route.query.iter().map(|name| parameter(name, "query")));
    if route.method != "GET" && route.path.starts_with(WORKLOADS) {
        all.extend(["dryRun", "ifVersion"].map(|it| parameter(it, "query")));
    }
    if matches!(route.retry, Retry::Replayed | Retry::Rejected) {
        all.push(parameter("Idempotency-Key", "header"));
    }
    all
}

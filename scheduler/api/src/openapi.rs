//! Generates the `OpenAPI` description of the typed API from its routes.

use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::routes::{ROUTES, Route};
use crate::types::{Plan, Problem};

pub(crate) fn description() -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|it| it.definitions_path = "/components/schemas".into());
    let (mut generator, mut paths) = (settings.into_generator(), json!({}));
    for route in ROUTES.iter() {
        paths[format!("/{}", route.path)][route.method.to_lowercase()] =
            operation(route, &mut generator);
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Mesolith services and jobs", "version": env!("CARGO_PKG_VERSION")},
        "servers": [{"url": "/api/workloads"}],
        "security": [{}, {"basic": []}],
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": {"basic": {"type": "http", "scheme": "basic"}},
        },
    })
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let content = |schema: Value| json!({"application/json": {"schema": schema}});
    let (status, bodies) = &route.response;
    let bodies: Vec<Schema> = bodies.iter().map(|it| it(generator)).collect();
    let problem = content(generator.subschema_for::<Problem>().into());
    let mut responses = json!({"default": {"description": "An error", "content": problem}});
    responses[status.to_string()] = match &bodies[..] {
        [] => json!({"description": "Success"}),
        [one] => json!({"description": "Success", "content": content(json!(one))}),
        all => {
            json!({"description": "Success, or the plan of a dry run", "content": content(json!({"anyOf": all}))})
        }
    };
    if bodies.is_empty() && !["jobs", "runs"].iter().any(|it| route.path.starts_with(it)) {
        let plan = content(generator.subschema_for::<Plan>().into());
        responses["200"] = json!({"description": "The plan of a dry run", "content": plan});
    }
    let words = route.path.split(|c: char| !c.is_ascii_alphabetic()).filter(|it| !it.is_empty());
    let method = route.method.to_lowercase();
    let id = [method.as_str()].into_iter().chain(words).collect::<Vec<_>>().join("_");
    let mut operation = json!({"operationId": id, "summary": route.summary, "parameters": parameters(route), "responses": responses});
    if let Some(schema) = route.request {
        operation["requestBody"] = json!({"content": content(schema(generator).into())});
    }
    operation
}

fn parameters(route: &Route) -> Vec<Value> {
    let parameter = |name: &str, place: &str| {
        let (r#type, description) = match name {
            "force" => ("boolean", "Supersedes the deployments that lock a service."),
            "dryRun" => ("boolean", "Returns what would happen, and changes nothing."),
            "ifVersion" => (
                "string",
                "Rejects the change with 412 unless this is the current version. `none` requires that nothing exists. \
                 As NAME@VERSION it applies to one service, job or secret, and can be repeated.",
            ),
            "deploy" => (
                "boolean",
                "With false, services and jobs keep their value until they are defined again.",
            ),
            "digest" => ("string", "The SHA-256 hash of the content, in lowercase hexadecimal."),
            "arguments" => ("string", "Appended to the command."),
            "Idempotency-Key" => (
                "string",
                "A retry with the same key gets the first response, and changes nothing.",
            ),
            "name" => ("string", "The name of a job."),
            "run" => ("string", "The name of a job, a slash, and the number of its run."),
            "after" => ("integer", "Lists the runs with a higher number."),
            "from" => ("integer", "The first index of the page."),
            "index" => ("integer", "Lists only the attempts of this index."),
            "failed" => ("boolean", "Lists only the attempts of failed indexes."),
            "latest" => ("boolean", "Uses the job's latest definition instead of the run's."),
            _ => ("string", "It may contain slashes."),
        };
        json!({"name": name, "in": place, "required": place == "path", "description": description, "schema": {"type": r#type}})
    };
    let in_path = route.path.split(['{', '}']).nth(1).map(|name| parameter(name, "path"));
    let mut all: Vec<Value> = in_path.into_iter().collect();
    all.extend(route.query.iter().map(|name| parameter(name, "query")));
    if route.method != "GET" {
        all.extend(["dryRun", "ifVersion"].map(|it| parameter(it, "query")));
        all.push(parameter("Idempotency-Key", "header"));
    }
    all
}

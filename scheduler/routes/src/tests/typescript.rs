//! Generates the web UI's types from the responses in the table.

use std::fmt::Write;

use schemars::generate::SchemaSettings;
use serde_json::Value;

use crate::table::all;
use crate::types::Problem;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../master/ui/src/responses.d.ts");
const COMMAND: &str = "UPDATE_GOLDEN=1 cargo test -p routes";
/// A longer type has a line for each member.
const COLUMNS_MAX: usize = 100;

fn union(members: impl Iterator<Item = String>) -> String {
    let members: Vec<_> = members.collect();
    let line = members.join(" | ");
    if line.len() <= COLUMNS_MAX { line } else { members.join("\n  | ") }
}

fn object(schema: &Value) -> String {
    let Some(properties) = schema["properties"].as_object() else {
        return format!("Record<string, {}>", render(&schema["additionalProperties"]));
    };
    let fields = properties.iter().map(|(name, field)| {
        let is_required = schema["required"]
            .as_array()
            .is_some_and(|names| names.iter().any(|other| other == name));
        format!("{name}{}: {};", if is_required { "" } else { "?" }, render(field))
    });
    let fields: Vec<_> = fields.collect();
    match fields.join(" ") {
        line if line.len() <= COLUMNS_MAX => format!("{{ {line} }}"),
        _ => format!("{{\n  {}\n}}", fields.join("\n").replace('\n', "\n  ")),
    }
}

fn render(schema: &Value) -> String {
    let of_type = |name: &Value| match (name.as_str(), schema["prefixItems"].as_array()) {
        (Some("integer"), _) => "number".into(),
        (Some("object"), _) => object(schema),
        (_, Some(items)) => {
            format!("[{}]", items.iter().map(render).collect::<Vec<_>>().join(", "))
        }
        (Some("array"), _) => format!("Array<{}>", render(&schema["items"])),
        (other, _) => other.unwrap_or("unknown").into(),
    };
    if let Some(reference) = schema["$ref"].as_str() {
        reference.trim_start_matches("#/$defs/").into()
    } else if let Some(constant) = schema.get("const") {
        constant.to_string()
    } else if let Some(words) = schema["enum"].as_array() {
        union(words.iter().map(Value::to_string))
    } else if let Some(variants) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        let variants = union(variants.iter().map(render));
        if schema["properties"].is_object() {
            format!("{} & ({variants})", object(schema))
        } else {
            variants
        }
    } else if let Some(names) = schema["type"].as_array() {
        union(names.iter().map(of_type))
    } else {
        of_type(&schema["type"])
    }
}

#[test]
fn the_types_of_the_web_ui_are_current() {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    generator.subschema_for::<Problem>();
    for schema in all().flat_map(|route| route.responses) {
        schema(&mut generator);
    }
    let mut text = format!("// Generated from the route table by `{COMMAND}`. Do not edit.\n");
    for (name, schema) in generator.definitions() {
        writeln!(text, "export type {name} = {};", render(schema)).expect("a string");
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(FILE, &text).expect("a writable tree");
    }
    let is_current = std::fs::read_to_string(FILE).is_ok_and(|stored| stored == text);
    assert!(
        is_current,
        "the web UI's types are stale; run `{COMMAND}`, and then `npm run check` in master/ui"
    );
}

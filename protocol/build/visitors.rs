//! Generates recursive visitors: one for resources, and one that redacts secrets.

use crate::schema::{Field, Kind, Message, Schema, Shape};
use std::collections::BTreeSet;
use std::fmt::Write;

const RESOURCE: &str = ".mesos.v1.Resource";

/// Messages with sensitive fields of their own, and the statements that mask those fields.
const SENSITIVE: [(&str, &str); 7] = [
    (".mesos.v1.Secret.Value", "self.data = MASK.into();"),
    (".mesos.v1.Credential", "self.secret.iter_mut().for_each(|secret| *secret = MASK.into());"),
    (
        ".mesos.v1.CommandInfo",
        "self.value.iter_mut().chain(&mut self.arguments).for_each(String::redact);",
    ),
    (".mesos.v1.CommandInfo.URI", "self.value.redact();"),
    (".mesos.v1.Environment.Variable", "self.value.iter_mut().for_each(String::redact);"),
    (".mesos.v1.Parameter", "self.value.redact();"),
    (".mesos.v1.TaskStatus", "self.message.iter_mut().for_each(String::redact);"),
];

pub(crate) fn resources(schema: &Schema) -> String {
    let holders = holders(schema, BTreeSet::from([RESOURCE]));
    let mut code = String::new();
    for message in &schema.messages {
        if holders.contains(message.proto.as_str()) && message.proto != RESOURCE {
            let (path, visits) =
                (&message.path, visits(message, &holders, "visit_resources(visit)"));
            let signature = "fn visit_resources(&mut self, visit: &mut impl FnMut(&mut Resource))";
            let _ =
                writeln!(code, "impl HoldsResources for {path} {{ {signature} {{ {visits} }} }}");
        }
    }
    code
}

pub(crate) fn redaction(schema: &Schema) -> String {
    let holders = holders(schema, SENSITIVE.map(|(proto, _)| proto).into());
    let mut code = String::new();
    for message in schema.messages.iter().filter(|message| holders.contains(message.proto.as_str()))
    {
        let own = SENSITIVE.iter().find(|(proto, _)| *proto == message.proto);
        let own = own.map_or("", |(_, statement)| statement);
        let (path, visits) = (&message.path, visits(message, &holders, "redact()"));
        let _ = writeln!(
            code,
            "impl Redact for {path} {{ fn redact(&mut self) {{ {own} {visits} }} }}"
        );
    }
    code
}

/// Extends `holders` by every message that contains one of them, at any depth.
fn holders<'a>(schema: &'a Schema, mut holders: BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    loop {
        let known = holders.len();
        for message in &schema.messages {
            if message.fields.iter().any(|field| holds(field, &holders)) {
                holders.insert(&message.proto);
            }
        }
        if holders.len() == known {
            return holders;
        }
    }
}

fn holds(field: &Field, holders: &BTreeSet<&str>) -> bool {
    matches!(&field.kind, Kind::Message(proto) if holders.contains(proto.as_str()))
}

/// Generates statements that invoke `call` on each field whose type is in `holders`.
fn visits(message: &Message, holders: &BTreeSet<&str>, call: &str) -> String {
    let mut visits = String::new();
    for field in message.fields.iter().filter(|field| holds(field, holders)) {
        let ident = &field.ident;
        // Writing to a String cannot fail.
        let _ = match &field.shape {
            Shape::Required | Shape::Implicit => {
                writeln!(visits, "self.{ident}.{call};")
            }
            Shape::OneOf { variant } => writeln!(
                visits,
                "if let Some({variant}(held)) = &mut self.{ident} {{ held.{call}; }}"
            ),
            Shape::Optional | Shape::Defaulted => {
                writeln!(visits, "if let Some(held) = &mut self.{ident} {{ held.{call}; }}")
            }
            Shape::Repeated { .. } => {
                writeln!(visits, "for held in &mut self.{ident} {{ held.{call}; }}")
            }
            Shape::Map => {
                writeln!(visits, "for held in self.{ident}.values_mut() {{ held.{call}; }}")
            }
        };
    }
    visits
}

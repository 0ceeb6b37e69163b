//! Adds the defaults to a merged project, omits what is empty, and renders it.

use std::collections::BTreeMap;

use super::canonical::mismatch;
use super::shape::{Fields, Shape};
use crate::node::{Directive, Node, Place, Result, Value};

/// Completes a value, and rejects missing ones. It may be called again after a change.
pub(crate) fn complete(node: &mut Node, shape: Shape) -> Result<()> {
    let is_kept = |it: &Node| it.directive != Some(Directive::Reset);
    match &mut node.value {
        Value::Null if !shape.layers().any(|it| matches!(it, Shape::Nullable(_) | Shape::Any)) => {
            return Err(mismatch(node, shape));
        }
        Value::List(items) => {
            items.retain(is_kept);
            items.iter_mut().try_for_each(|it| complete(it, shape.of_child("")))?;
        }
        Value::Map(entries) => {
            entries.retain(|_, it| is_kept(it));
            let fields = if let Shape::Record(fields) = shape.core() { fields } else { &[] };
            add_defaults(entries, fields, &node.place)?;
            entries.iter_mut().try_for_each(|(key, it)| complete(it, shape.of_child(key)))?;
            for (key, shape) in fields {
                if entries.get(*key).is_some_and(|it| is_omitted(it, *shape)) {
                    entries.remove(*key);
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn add_defaults(entries: &mut BTreeMap<String, Node>, fields: Fields, place: &Place) -> Result<()> {
    for (key, shape) in fields {
        let default = match shape {
            _ if entries.contains_key(*key) => continue,
            Shape::Required(_) => return Err(place.report(format!("the key '{key}' is missing"))),
            Shape::Default("{}", _) => Value::Map(BTreeMap::new()),
            Shape::Default("null", _) => Value::Null,
            Shape::Default(text, _) => Value::Plain((*text).into()),
            _ => continue,
        };
        entries.insert((*key).into(), place.node(default));
    }
    Ok(())
}

fn is_omitted(node: &Node, shape: Shape) -> bool {
    match (shape.core(), &node.value) {
        _ if matches!(shape, Shape::Kept(_) | Shape::Default(..) | Shape::Required(_)) => false,
        (_, Value::Null) => true,
        (Shape::Record(_), _) => false,
        (_, Value::List(items)) => items.is_empty(),
        (_, Value::Map(entries)) => entries.is_empty(),
        (Shape::OptOut, _) => node.as_str() == "true",
        (Shape::Flag, _) => node.as_str() == "false",
        (Shape::Integer | Shape::Float | Shape::Bytes, _) => node.as_str() == "0",
        (Shape::Duration, _) => node.as_str() == "0s",
        _ => node.as_str().is_empty(),
    }
}

/// Converts a value to what `config` prints. Docker Compose doubles each `$`, and omits the extensions.
pub(crate) fn render(node: &Node, shape: Shape) -> serde_json::Value {
    let escape = |text: &str| text.replace('$', "$$");
    match (&node.value, shape.core()) {
        (Value::Text(text), _) => escape(text).into(),
        (Value::List(items), _) => items.iter().map(|it| render(it, shape.of_child(""))).collect(),
        (Value::Plain(text), Shape::Ulimit) if text == "0" => serde_json::json!({}),
        (Value::Map(_), core) => {
            let is_extension = |key: &str| match core {
                Shape::Record([("version", _), ..]) => false,
                Shape::Record(_) => key.starts_with("x-"),
                _ => false,
            };
            let is_zero = |it: &Node| matches!(core, Shape::Ulimit) && it.as_str() == "0";
            // The limits of block devices are the only keys that Docker Compose capitalizes.
            let is_capitalized =
                matches!(core, Shape::Record([("path", _), ("rate" | "weight", _)]));
            let name = |key: &str| match key.split_at_checked(1) {
                Some((first, rest)) if is_capitalized => first.to_uppercase() + rest,
                _ => escape(key),
            };
            let shown = node.entries().filter(|(key, it)| !is_extension(key) && !is_zero(it));
            shown.map(|(key, it)| (name(key), render(it, shape.of_child(key)))).collect()
        }
        _ => node.to_json(),
    }
}

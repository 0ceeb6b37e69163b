//! Accessors for normalized documents. The schema has checked the types, so a mismatch reads as absent.

use std::time::UNIX_EPOCH;

pub use scheduler_render::timestamp;
use serde_json::Value;
use statemachine::Time;

/// Reads and changes the parts of a JSON value.
pub trait Fields {
    fn text(&self) -> &str;
    fn number(&self) -> f64;
    fn flag(&self) -> bool;
    fn items(&self) -> &[Value];
    fn entries(&self) -> impl Iterator<Item = (&String, &Value)>;
    fn port(&self) -> Option<u16>;
    /// Copies a list of strings.
    fn texts(&self) -> Vec<String>;
    /// Copies a string, unless it is absent.
    fn owned(&self) -> Option<String>;
    /// Converts seconds.
    fn milliseconds(&self) -> u64;
    /// Removes a field of an object, and returns it.
    fn extract(&mut self, field: &str) -> Value;
    /// Sets a field of an object, or removes it if the value is null.
    fn set(&mut self, field: &str, value: impl Into<Value>);
}

impl Fields for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn number(&self) -> f64 {
        self.as_f64().unwrap_or_default()
    }

    fn flag(&self) -> bool {
        self.as_bool().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn entries(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.as_object().into_iter().flatten()
    }

    fn port(&self) -> Option<u16> {
        self.as_u64()?.try_into().ok()
    }

    fn texts(&self) -> Vec<String> {
        self.items().iter().map(|it| it.text().to_owned()).collect()
    }

    fn owned(&self) -> Option<String> {
        self.as_str().map(str::to_owned)
    }

    fn milliseconds(&self) -> u64 {
        (self.number() * 1000.0).round() as u64
    }

    fn extract(&mut self, field: &str) -> Value {
        self.as_object_mut().and_then(|it| it.remove(field)).unwrap_or_default()
    }

    fn set(&mut self, field: &str, value: impl Into<Value>) {
        match (self.as_object_mut(), value.into()) {
            (Some(object), Value::Null) => drop(object.remove(field)),
            (Some(object), value) => drop(object.insert(field.to_owned(), value)),
            (None, _) => {}
        }
    }
}

/// Parses the output of [`timestamp`].
pub fn parse_timestamp(text: &str) -> Option<Time> {
    let time = humantime::parse_rfc3339(text).ok()?;
    Some(Time(time.duration_since(UNIX_EPOCH).ok()?.as_millis() as u64))
}

/// Serializes `{key: [items]}`, or a bare list, one item at a time. A whole tree would take ten times the memory.
pub fn list(key: Option<&str>, items: impl Iterator<Item = Value>) -> Vec<u8> {
    let mut bytes = key.map_or_else(|| "[".to_owned(), |key| format!("{{\"{key}\":[")).into_bytes();
    for (index, item) in items.enumerate() {
        if index > 0 {
            bytes.push(b',');
        }
        bytes.extend(item.to_string().into_bytes());
    }
    bytes.extend(if key.is_some() { &b"]}"[..] } else { b"]" });
    bytes
}

/// Returns whether a value requests nothing.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

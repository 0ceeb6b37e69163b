//! Parses the JSON flags of `execute`, given inline or as a file. Unknown keys are errors.

use protocol::json::{self, JsonMessage};
use serde::Serialize;
use serde_json::Value;

/// Reads inline JSON, or the file at `PATH` or `file://PATH`.
pub(super) fn value(text: &str) -> Result<Value, String> {
    let text = if text.trim_start().starts_with(['{', '[']) {
        text.to_owned()
    } else {
        let path = text.strip_prefix("file://").unwrap_or(text);
        protocol::text_file::read(path).map_err(|error| format!("cannot read {path}: {error}"))?
    };
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

/// Reads one message.
pub(super) fn message<M: JsonMessage + Serialize>(text: &str) -> Result<Box<M>, String> {
    convert(&value(text)?).map(Box::new)
}

/// Converts JSON to a message, and fails if that would drop any of it.
pub(super) fn convert<M: JsonMessage + Serialize>(input: &Value) -> Result<M, String> {
    let text = input.to_string().into_bytes();
    let message: M = json::from_slice(&text).map_err(|it| json::explain::<M>(&text, &it))?;
    let round_trip = serde_json::to_value(&message).map_err(|error| error.to_string())?;
    match first_dropped(input, &round_trip) {
        Some(path) => Err(format!("unknown key or value at '{}'", path.trim_start_matches('.'))),
        None => Ok(message),
    }
}

fn first_dropped(input: &Value, round_trip: &Value) -> Option<String> {
    match input {
        Value::Null => None,
        Value::Array(items) if items.is_empty() => None,
        Value::Object(fields) if fields.is_empty() => None,
        _ if round_trip.is_null() => Some(String::new()),
        Value::Array(items) if round_trip.is_array() => {
            items.iter().enumerate().find_map(|(index, item)| {
                first_dropped(item, &round_trip[index]).map(|rest| format!("[{index}]{rest}"))
            })
        }
        Value::Object(fields) => fields.iter().find_map(|(key, field)| {
            first_dropped(field, &round_trip[key]).map(|rest| format!(".{key}{rest}"))
        }),
        _ => None,
    }
}

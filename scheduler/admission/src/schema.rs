//! Checks a document against a table of fields, and normalizes it.
//!
//! As in Marathon, null means absent, and enumerations ignore case. Unknown fields are [reported](Report::unknown).

use serde_json::{Map, Value};

use crate::error::Report;
use crate::json::is_empty;

/// The maximum length of a list or map in a definition.
pub const ITEMS_MAX: usize = 1000;

/// The type and range of a value.
#[derive(Clone, Copy, Debug)]
pub enum Rule {
    /// Text, or a number or boolean that is converted to text, as YAML files have them.
    Text,
    Flag,
    Number(f64, f64),
    Integer(i64, i64),
    /// An integer from 0. A larger one than this maximum, which clients use for "never", becomes the maximum.
    Clamped(i64),
    OneOf(&'static [&'static str]),
    List(&'static Rule),
    Map(&'static Rule),
    Object(&'static [Field]),
    /// The first rule for an object or number, and the second for anything else.
    Either(&'static Rule, &'static Rule),
    /// A field of responses, which clients send back.
    ReadOnly,
    /// A field that cannot be honored, with the reason. An empty value is accepted.
    Unsupported(&'static str),
}

/// A field's name, its rule, and what happens if it is absent.
#[derive(Clone, Copy, Debug)]
pub struct Field(pub &'static str, pub Rule, pub Absent);

#[derive(Clone, Copy, Debug)]
pub enum Absent {
    Optional,
    Required,
    /// This JSON is used instead.
    Or(&'static str),
}

/// Returns the normalized value. Problems are added to `report`, and read as absent.
pub fn normalize(rule: Rule, value: &Value, path: &str, report: &mut Report) -> Value {
    let takes_text = !matches!(
        rule,
        Rule::Flag | Rule::Number(..) | Rule::Integer(..) | Rule::Clamped(_) | Rule::Unsupported(_)
    );
    let parsed = if takes_text { None } else { parsed(value) };
    let value = parsed.as_ref().unwrap_or(value);
    let expected = match (rule, value) {
        (Rule::Text, Value::String(text)) if text.contains('\0') => {
            "must not contain a NUL character".into()
        }
        (Rule::Text, Value::String(_)) | (Rule::Flag, Value::Bool(_)) => {
            return value.clone();
        }
        (Rule::Text, Value::Number(_) | Value::Bool(_)) => return value.to_string().into(),
        (Rule::Text, _) => "must be a string".into(),
        (Rule::Flag, _) => "must be true or false".into(),
        (Rule::Number(minimum, maximum), _) => match value.as_f64() {
            Some(number) if (minimum..=maximum).contains(&number) => return number.into(),
            _ => format!("must be a number from {minimum} to {maximum}"),
        },
        (Rule::Integer(minimum, maximum), _) => match value.as_f64().filter(|it| it.fract() == 0.0)
        {
            Some(number) if (minimum..=maximum).contains(&(number as i64)) => {
                return (number as i64).into();
            }
            _ => format!("must be an integer from {minimum} to {maximum}"),
        },
        (Rule::Clamped(maximum), _) => match value.as_f64().filter(|it| it.fract() == 0.0) {
            Some(number) if number >= 0.0 => return (number as i64).min(maximum).into(),
            _ => "must be an integer of at least 0".into(),
        },
        (Rule::OneOf(choices), _) => {
            match choices
                .iter()
                .find(|it| value.as_str().is_some_and(|text| it.eq_ignore_ascii_case(text)))
            {
                Some(choice) => return (*choice).into(),
                None => format!("must be one of {}", choices.join(", ")),
            }
        }
        (Rule::List(rule), Value::Array(items)) if items.len() <= ITEMS_MAX => {
            let item = |(index, item)| normalize(*rule, item, &format!("{path}({index})"), report);
            return items.iter().enumerate().map(item).collect();
        }
        (Rule::List(_), _) => format!("must be a list of at most {ITEMS_MAX} items"),
        (Rule::Map(rule), Value::Object(entries)) if entries.len() <= ITEMS_MAX => {
            let entries = entries.iter().filter(|(_, value)| !value.is_null());
            let entry = |(key, value): (&String, _)| {
                (key.clone(), normalize(*rule, value, &format!("{path}/{key}"), report))
            };
            return Value::Object(entries.map(entry).collect());
        }
        (Rule::Map(_), _) => format!("must be an object with at most {ITEMS_MAX} fields"),
        (Rule::Object(fields), Value::Object(given)) => return object(fields, given, path, report),
        (Rule::Object(_), _) => "must be an object".into(),
        (Rule::Either(first, second), _) => {
            let is_first = match first {
                Rule::Number(..) => number(value).is_some(),
                _ => value.is_object(),
            };
            return normalize(if is_first { *first } else { *second }, value, path, report);
        }
        (Rule::Unsupported(reason), _) if !is_empty(value) => format!("is not supported: {reason}"),
        (Rule::ReadOnly | Rule::Unsupported(_), _) => return Value::Null,
    };
    report.error(if path.is_empty() { "/" } else { path }, expected);
    Value::Null
}

/// Reads a string that stands for a number or boolean. The CLI sends those that are spelled like `0.50` or `True` as
/// text, and so do some clients of Chronos.
fn parsed(value: &Value) -> Option<Value> {
    let text = value.as_str()?.to_ascii_lowercase();
    let radix = |prefix: &str, radix| {
        i64::from_str_radix(text.strip_prefix(prefix)?, radix).ok().map(Value::from)
    };
    let decimal = || text.parse().ok().filter(|it: &f64| it.is_finite()).map(Value::from);
    let flag = text.parse::<bool>().ok().map(Value::from);
    flag.or_else(|| radix("0x", 16)).or_else(|| radix("0o", 8)).or_else(decimal)
}

/// Reads a number as [`Rule::Number`] does.
pub fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| parsed(value)?.as_f64())
}

/// Reads text as [`Rule::Text`] does.
pub fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn object(fields: &[Field], given: &Map<String, Value>, path: &str, report: &mut Report) -> Value {
    for (name, value) in
        given.iter().filter(|(name, _)| fields.iter().all(|field| field.0 != **name))
    {
        report.unknown(path, name, value);
    }
    let mut normalized = Map::new();
    for Field(name, rule, absent) in fields {
        let mut normalize =
            |value: &Value| normalize(*rule, value, &format!("{path}/{name}"), report);
        let value = match (given.get(*name).filter(|it| !it.is_null()), absent) {
            (Some(value), _) => normalize(value),
            (None, Absent::Or(default)) => {
                normalize(&serde_json::from_str(default).unwrap_or_default())
            }
            (None, Absent::Optional) => continue,
            (None, Absent::Required) => {
                report.error(format!("{path}/{name}"), "is required");
                continue;
            }
        };
        if !value.is_null() {
            normalized.insert((*name).to_owned(), value);
        }
    }
    Value::Object(normalized)
}

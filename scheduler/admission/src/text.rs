//! Parses the values that a user types, in a flag of the CLI or in a field of the web UI.

use std::collections::BTreeMap;

use protocol::v1::value::Scalar;
use protocol::{duration_text, size_text};
use scheduler_core::template::{Amount, Rule, Seconds};

/// Amounts by name, written as `cpus:4;mem:1024`.
pub type Quantities = BTreeMap<String, Scalar>;

/// Parses `KEY=VALUE`.
pub fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or("expected KEY=VALUE")
}

/// Parses a number. JSON has no NaN or infinity, and would send them as an absent field.
pub fn number(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|it: &f64| it.is_finite()).ok_or("expected a number")
}

/// Parses an amount of a resource.
pub fn amount(text: &str) -> Result<Amount, String> {
    number(text)?.try_into()
}

/// Parses a size. A plain number is in megabytes.
pub fn megabytes(text: &str) -> Result<Amount, String> {
    number(text).or_else(|_| size_text::parse_megabytes(text))?.try_into()
}

/// Parses the size of a volume into whole megabytes.
pub fn volume_size(text: &str) -> Result<u64, &'static str> {
    let size = text.parse().or_else(|_| size_text::parse(text).map(|it| it.div_ceil(1 << 20)));
    size.map_err(|_| "the size must be a whole number of MB, or have a unit")
}

/// Parses a duration.
pub fn seconds(text: &str) -> Result<Seconds, String> {
    let duration = duration_text::parse(text).map_err(|error| error.to_string())?;
    duration.as_secs_f64().try_into().map_err(|_| "must be at most one year".into())
}

/// Parses a placement constraint.
pub fn constraint(text: &str) -> Result<Rule, &'static str> {
    Rule::of_parts(&text.splitn(3, ':').collect::<Vec<_>>())
        .map_err(|_| "expected FIELD:OPERATOR[:VALUE]")
}

/// Parses the guarantees or the limits of a quota.
pub fn quantities(text: &str) -> Result<Quantities, String> {
    let parts = text.split(';').map(str::trim).filter(|part| !part.is_empty());
    let quantity = |part: &str| {
        let form = || format!("'{part}' is not of the form name:amount");
        let (name, amount) = part.split_once(':').ok_or_else(form)?;
        let value = size_text::parse_amount(name, amount).ok_or_else(form)?;
        Ok((name.trim().to_owned(), Scalar { value }))
    };
    parts.map(quantity).collect()
}

/// Completes the path of an HTTP health check.
pub fn http_path(text: &str) -> String {
    if text.starts_with('/') { text.to_owned() } else { format!("/{text}") }
}

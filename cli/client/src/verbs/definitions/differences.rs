//! Names the behaviours that change when definitions move to Mesolith.

use serde_json::Value;

use super::text;

/// A behaviour that differs, and the definitions that have it.
pub(crate) struct Difference {
    pub(crate) applies: fn(&Value) -> bool,
    pub(crate) text: &'static str,
}

/// Returns one line for each difference that applies, with the field `key` of the affected definitions.
pub(crate) fn describe(
    differences: &[Difference],
    definitions: &[Value],
    key: &str,
) -> Vec<String> {
    let line = |difference: &Difference| {
        let affected = definitions.iter().filter(|it| (difference.applies)(it));
        let names: Vec<&str> = affected.map(|it| text(&it[key])).collect();
        let subject = match names.len() {
            0 => return None,
            count if count > 1 && count == definitions.len() => format!("all {count}"),
            _ => names.join(", "),
        };
        Some(format!("differs: {} ({subject})", difference.text))
    };
    differences.iter().filter_map(line).collect()
}

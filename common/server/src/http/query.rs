//! Percent-decoding of paths, query strings and forms.

use percent_encoding::percent_decode_str;

/// Decodes `%xx` escapes. Malformed escapes are kept, and invalid UTF-8 is replaced.
pub fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns the decoded names and values of a query string or form.
pub fn pairs(query: &str) -> impl Iterator<Item = (String, String)> {
    query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let pair = pair.replace('+', " ");
        let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
        (decode(name), decode(value))
    })
}

/// Returns the first value of a parameter.
pub fn parameter(query: &str, name: &str) -> Option<String> {
    parameters(query, name).next()
}

/// Returns all values of a parameter.
pub fn parameters(query: &str, name: &str) -> impl Iterator<Item = String> {
    pairs(query).filter_map(move |(key, value)| (key == name).then_some(value))
}

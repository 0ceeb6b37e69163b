//! Reads `SSL_*`, the deprecated spelling of the `LIBPROCESS_SSL_*` variables that Mesos still honors.

use super::{Variables, boolean};

/// Returns whether a variable enables TLS. An invalid value does not disable it.
pub(crate) fn is_enabled(variables: &Variables) -> bool {
    let enabled = variables.get("LIBPROCESS_SSL_ENABLED").or(variables.get("SSL_ENABLED"));
    enabled.is_some_and(|it| !it.is_empty() && boolean(&it.to_string_lossy()) != Some(false))
}

/// Adds each `SSL_*` variable under its current name, unless that is set.
///
/// Does nothing unless a variable enables TLS, because OpenSSL uses `SSL_CERT_FILE` for the host's CA bundle.
pub fn upgrade(variables: &Variables) -> Variables {
    let mut upgraded = variables.clone();
    if is_enabled(variables) {
        let has_key = ["SSL_KEY_FILE", "LIBPROCESS_SSL_KEY_FILE"]
            .iter()
            .any(|it| variables.contains_key(*it));
        for (name, value) in variables {
            let is_bundle = name == "SSL_CERT_FILE" && !has_key;
            if name.starts_with("SSL_") && name != "SSL_CERT_DIR" && !is_bundle {
                upgraded.entry(format!("LIBPROCESS_{name}")).or_insert_with(|| value.clone());
            }
        }
    }
    upgraded
}

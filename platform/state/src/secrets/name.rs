//! The names of secrets and files.

/// The maximum length of a secret's name.
const NAME_BYTES_MAX: usize = 255;

/// Returns the name that a reference stands for. Marathon's sources may start with a slash.
pub fn normalize(reference: &str) -> &str {
    reference.trim_start_matches('/')
}

/// Returns the first segment of a name, which decides the permissions that the secret requires.
pub fn folder(name: &str) -> &str {
    normalize(name).split('/').next().unwrap_or_default()
}

/// Returns the context that a secret's values are sealed for, so that none can stand in for another secret's.
pub fn context(name: &str) -> String {
    format!("secret:{name}")
}

/// Checks the name of a secret to store.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let is_segment = |it: &str| !matches!(it, "" | "." | "..") && it.chars().all(is_allowed);
    if name.len() <= NAME_BYTES_MAX && name.split('/').all(is_segment) {
        return Ok(());
    }
    Err(format!(
        "a secret's name must be at most {NAME_BYTES_MAX} letters, digits and ._- in segments that slashes \
         separate, such as shop/password"
    ))
}

/// Returns whether a text has the form of a [`Digest`](super::Digest).
pub fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

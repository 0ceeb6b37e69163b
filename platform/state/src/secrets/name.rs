//! The names of secrets and files.

/// The maximum length of a secret's name.
const NAME_BYTES_MAX: usize = 255;
const LOGIN_PREFIX: &str = "registry.";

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

/// Returns the name of a project's login to a registry, such as `shop/registry.ghcr.io`.
pub fn login_name(project: &str, registry: &str) -> String {
    let host = registry.replace(|it: char| it != '.' && !it.is_ascii_alphanumeric(), "-");
    format!("{project}/{LOGIN_PREFIX}{host}")
}

/// Returns whether [`login_name`] can return a name. The name of a registry has a dot or a port, or is `localhost`.
pub fn is_login(name: &str) -> bool {
    let host = name.rsplit_once('/').and_then(|(_, last)| last.strip_prefix(LOGIN_PREFIX));
    host.is_some_and(|host| {
        let has_port = host.rsplit_once('-').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        host.contains('.') || has_port || host == "localhost"
    })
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

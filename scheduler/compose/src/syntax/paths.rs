//! Paths as text.

/// Removes `.`, `..` and repeated slashes, without reading the filesystem.
pub(crate) fn clean(path: &str) -> String {
    let (is_absolute, mut parts) = (path.starts_with('/'), Vec::new());
    for part in path.split('/') {
        match part {
            ".." if parts.last().is_some_and(|it| *it != "..") => drop(parts.pop()),
            ".." if is_absolute => {}
            "" | "." => {}
            _ => parts.push(part),
        }
    }
    match (is_absolute, parts.join("/")) {
        (true, joined) => format!("/{joined}"),
        (false, joined) if joined.is_empty() => ".".into(),
        (false, joined) => joined,
    }
}

/// Makes a path absolute.
pub(crate) fn resolve(directory: &str, path: &str) -> String {
    if path.starts_with('/') { path.into() } else { clean(&format!("{directory}/{path}")) }
}

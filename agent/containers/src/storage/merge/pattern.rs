//! Matches the paths that a client has named for deletion. Only `**` reaches into a directory that the pattern does not name.

use crate::storage::tree::split;

/// Matches a path against `DIRECTORY/NAME`, `DIRECTORY/**/NAME` or `DIRECTORY/**`. A name can have one `*`.
pub(super) fn matches(pattern: &str, path: &str) -> bool {
    let is_within = |path: &str, directory: &str| std::path::Path::new(path).starts_with(directory);
    let ((directory, wanted), (parent, name)) = (split(pattern), split(path));
    if wanted == "**" {
        return is_within(path, directory);
    }
    let has_name = match wanted.split_once('*') {
        Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => name == wanted,
    };
    match split(directory) {
        (root, "**") => has_name && is_within(parent, root),
        _ => has_name && parent == directory,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_pattern_selects_only_what_it_names() {
        let paths = ["a.html", "b", "d", "d/a.html", "d/e/a.html", "d/e/b", "dd/b"];
        for (pattern, expected) in [
            ("", ""),
            ("d", "d"),
            ("*", "a.html b d"),
            ("b*b", ""),
            ("d/*.html", "d/a.html"),
            ("**/*.html", "a.html d/a.html d/e/a.html"),
            ("d/**/b", "d/e/b"),
            ("d/**", "d d/a.html d/e/a.html d/e/b"),
        ] {
            let selected: Vec<_> =
                paths.into_iter().filter(|path| super::matches(pattern, path)).collect();
            assert_eq!(selected.join(" "), expected, "{pattern}");
        }
    }
}

//! Finds the names that a source file takes from the root of its crate.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Returns the first segment of every path that starts at the crate root, outside `#[cfg(test)]` items.
/// `depth` is the number of modules between the root and this source, the source included.
pub(crate) fn root_names(source: &str, depth: usize) -> Vec<String> {
    scan(source.parse().expect("Rust source"), depth)
}

/// Returns the module from which a crate root imports `name`, if it does.
pub(crate) fn origin(root: &str, name: &str) -> Option<String> {
    let tokens: TokenStream = root.parse().expect("Rust source");
    let tokens: Vec<_> = tokens.into_iter().map(|token| token.to_string()).collect();
    tokens.split(|token| token == ";").find_map(|item| {
        let path = item[item.iter().position(|token| token == "use")? + 1..].join(" ");
        let words = path.split(|c: char| !c.is_alphanumeric() && c != '_');
        let mut words = words.filter(|word| !["", "crate", "self"].contains(word));
        let module = words.next()?;
        words.any(|word| word == name).then(|| module.to_owned())
    })
}

pub(crate) fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}

/// Strips `keyword::` from the start of a path.
fn strip<'a>(tokens: &'a [TokenTree], keyword: &str) -> Option<&'a [TokenTree]> {
    match tokens {
        [word, a, b, rest @ ..] if is(word, keyword) && is(a, ":") && is(b, ":") => Some(rest),
        _ => None,
    }
}

fn scan(stream: TokenStream, depth: usize) -> Vec<String> {
    let tokens: Vec<_> = stream.into_iter().collect();
    let mut names = Vec::new();
    let mut in_test_item = false;
    for (at, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Group(group) if in_test_item => {
                in_test_item = group.delimiter() != Delimiter::Brace;
            }
            _ if in_test_item => in_test_item = !is(token, ";"),
            TokenTree::Group(group) => {
                in_test_item = group.delimiter() == Delimiter::Bracket
                    && group.stream().to_string().replace(' ', "") == "cfg(test)";
                let is_module = at >= 2 && is(&tokens[at - 2], "mod");
                names.extend(scan(group.stream(), depth + usize::from(is_module)));
            }
            _ => {
                let relative = || (0..depth).try_fold(&tokens[at..], |it, _| strip(it, "super"));
                if let Some([first, ..]) = strip(&tokens[at..], "crate").or_else(relative) {
                    names.extend(first_segments(first));
                }
            }
        }
    }
    names
}

/// Returns `a` for `a`, and `a` and `b` for `{a::x, b}`.
fn first_segments(token: &TokenTree) -> Vec<String> {
    let TokenTree::Group(group) = token else { return vec![token.to_string()] };
    let tokens: Vec<_> = group.stream().into_iter().collect();
    tokens.split(|it| is(it, ",")).filter_map(<[_]>::first).flat_map(first_segments).collect()
}

#[test]
fn finds_absolute_relative_and_grouped_paths() {
    let source = r#"
        use crate::{a::{X, Y}, b};
        use super::sibling;
        #[cfg(test)]
        mod tests { use crate::only_in_tests; }
        /// [`crate::only_in_docs`]
        pub(crate) fn f() { log!("crate::only_in_text", super::super::c::g()); }
        mod inner { use super::super::sibling; use super::super::super::d; }
    "#;
    assert_eq!(root_names(source, 2), ["a", "b", "c", "d"]);
}

#[test]
fn follows_re_exports_of_the_crate_root() {
    let root = "mod run; pub use run::{RunError, start}; pub use crate::types::id::Id;";
    assert_eq!(origin(root, "RunError").as_deref(), Some("run"));
    assert_eq!(origin(root, "Id").as_deref(), Some("types"));
    assert_eq!(origin(root, "Run"), None);
}

//! Bounds the import cycles among the production files of each crate.
//!
//! A file imports another if it names an item or module that the other defines. Re-exports are followed to the
//! definition, and count as imports of the re-exporting file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::imports::is;
use crate::tree::{check, files, lines, root, shown};

/// The maximum number of files that may depend on each other.
const CYCLE_FILES_MAX: usize = 15;
/// The maximum length of a chain of re-exports. It also ends the resolution of `use name::name`.
const RE_EXPORTS_MAX: usize = 8;
/// The attributes of test-only items.
const TEST_ONLY: [&str; 2] = ["[cfg(test)]", r#"[cfg(any(test,feature="testing"))]"#];

/// The segments of a path. The crate root is the empty path.
type Segments = Vec<String>;
/// Maps each module that has a file to the modules whose files it imports.
type Graph = BTreeMap<Segments, BTreeSet<Segments>>;

/// The modules of a crate and the paths that they contain.
#[derive(Default)]
struct Crate {
    /// Maps each module to the module whose file contains it, which differs for an inline module.
    files: BTreeMap<Segments, Segments>,
    /// Maps a module and a name that it imports to the imported path.
    imports: BTreeMap<(Segments, String), Segments>,
    /// Each path with the module that contains it.
    paths: Vec<(Segments, Segments)>,
}

impl Crate {
    fn add_file(&mut self, module: &[String], source: &str) {
        self.files.insert(module.to_vec(), module.to_vec());
        self.scan(module, source.parse().expect("Rust source"));
    }

    /// Collects the paths of a module, outside test-only items.
    fn scan(&mut self, module: &[String], stream: TokenStream) {
        let tokens: Vec<_> = stream.into_iter().collect();
        let mut rest = &tokens[..];
        while !rest.is_empty() {
            rest = match rest {
                [attribute, item @ ..] if TEST_ONLY.contains(&compact(attribute).as_str()) => {
                    let length = item.iter().take_while(|token| !ends_item(token)).count();
                    item.get(length + 1..).unwrap_or_default()
                }
                // A restricted visibility names a module without importing it.
                [keyword, TokenTree::Group(_), rest @ ..] if is(keyword, "pub") => rest,
                // An exported macro is named through the crate root.
                [attribute, _, _, name, rest @ ..] if compact(attribute) == "[macro_export]" => {
                    let path = [&["crate".to_owned()], module].concat();
                    self.imports.insert((Vec::new(), name.to_string()), path);
                    rest
                }
                [keyword, name, TokenTree::Group(body), rest @ ..] if is(keyword, "mod") => {
                    let inline = [module, &[name.to_string()]].concat();
                    self.files.insert(inline.clone(), self.files[module].clone());
                    self.scan(&inline, body.stream());
                    rest
                }
                [keyword, tree @ ..] if is(keyword, "use") => {
                    let length = tree.iter().take_while(|token| !is(token, ";")).count();
                    self.add_use(module, Vec::new(), &tree[..length]);
                    &tree[length..]
                }
                [TokenTree::Group(group), rest @ ..] => {
                    self.scan(module, group.stream());
                    rest
                }
                _ => {
                    let (path, rest) = split_path(rest);
                    self.paths.extend((path.len() > 1).then(|| (module.to_vec(), path)));
                    rest
                }
            };
        }
    }

    fn add_use(&mut self, module: &[String], mut prefix: Segments, tree: &[TokenTree]) {
        let words = tree.iter().filter(|token| matches!(token, TokenTree::Ident(_)));
        let words: Vec<_> = words.map(ToString::to_string).collect();
        prefix.extend(words.iter().take_while(|word| *word != "as").cloned());
        if let Some(TokenTree::Group(group)) = tree.last() {
            let tokens: Vec<_> = group.stream().into_iter().collect();
            for branch in tokens.split(|token| is(token, ",")).filter(|it| !it.is_empty()) {
                self.add_use(module, prefix.clone(), branch);
            }
            return;
        }
        let name = words.iter().rfind(|word| *word != "self").or(prefix.iter().nth_back(1));
        if let Some(name) = name.filter(|_| !tree.iter().any(|token| is(token, "*"))) {
            self.imports.insert((module.to_vec(), name.clone()), prefix.clone());
        }
        self.paths.push((module.to_vec(), prefix));
    }

    /// Returns the module that defines what `path` names. A path into another crate resolves to `module` itself.
    fn resolve(&self, module: &[String], path: &[String], hops: usize) -> Segments {
        let Some((first, rest)) = path.split_first() else { return module.to_vec() };
        let child = [module, std::slice::from_ref(first)].concat();
        match (first.as_str(), self.imports.get(&(module.to_vec(), first.clone()))) {
            ("crate", _) => self.resolve(&[], rest, hops),
            ("self", _) => self.resolve(module, rest, hops),
            ("super", _) => self.resolve(&module[..module.len().saturating_sub(1)], rest, hops),
            _ if self.files.contains_key(&child) => self.resolve(&child, rest, hops),
            (_, Some(target)) if hops < RE_EXPORTS_MAX => {
                self.resolve(module, &[target, rest].concat(), hops + 1)
            }
            _ => module.to_vec(),
        }
    }

    fn graph(&self) -> Graph {
        let mut graph = Graph::new();
        for (module, path) in &self.paths {
            let imported = self.files.get(&self.resolve(module, path, 0));
            graph.entry(self.files[module].clone()).or_default().extend(imported.cloned());
        }
        graph
    }
}

/// Returns an attribute's text without spaces, or an empty string for any other token.
fn compact(token: &TokenTree) -> String {
    let is_attribute =
        matches!(token, TokenTree::Group(it) if it.delimiter() == Delimiter::Bracket);
    if is_attribute { token.to_string().replace(' ', "") } else { String::new() }
}

fn ends_item(token: &TokenTree) -> bool {
    is(token, ";") || matches!(token, TokenTree::Group(it) if it.delimiter() == Delimiter::Brace)
}

/// Splits off the path at the start of `tokens`, or a single token if there is none.
fn split_path(mut tokens: &[TokenTree]) -> (Segments, &[TokenTree]) {
    let mut path = vec![tokens[0].to_string()];
    while let [TokenTree::Ident(_), a, b, TokenTree::Ident(next), ..] = tokens
        && is(a, ":")
        && is(b, ":")
    {
        path.push(next.to_string());
        tokens = &tokens[3..];
    }
    (path, &tokens[1..])
}

fn reachable<'a>(graph: &'a Graph, start: &'a Segments) -> BTreeSet<&'a Segments> {
    let (mut found, mut pending) = (BTreeSet::from([start]), vec![start]);
    while let Some(module) = pending.pop() {
        pending.extend(graph.get(module).into_iter().flatten().filter(|it| found.insert(*it)));
    }
    found
}

/// Returns the strongly connected components with more than one file.
fn cycles(graph: &Graph) -> BTreeSet<Vec<String>> {
    let closure: BTreeMap<_, _> = graph.keys().map(|it| (it, reachable(graph, it))).collect();
    let components = closure.iter().map(|(module, imported)| {
        let is_mutual = |it: &&&Segments| closure.get(**it).is_some_and(|it| it.contains(module));
        imported.iter().filter(is_mutual).map(|it| it.join("::")).collect::<Vec<_>>()
    });
    components.filter(|component| component.len() > 1).collect()
}

fn read_crate(sources: &Path) -> Crate {
    let mut found = Crate::default();
    for file in files(sources, &[".rs"]) {
        let relative = file.strip_prefix(sources).expect("a file below the sources");
        let relative = relative.with_extension("");
        let names = relative.iter().map(|name| name.to_string_lossy().into_owned());
        let module: Segments = names.filter(|name| name != "mod" && name != "lib").collect();
        let is_root = module == ["main"] && !sources.join("lib.rs").exists();
        if !module.iter().any(|name| name == "tests" || name == "testing") {
            found.add_file(if is_root { &[] } else { &module }, &lines(&file).join("\n"));
        }
    }
    found
}

#[test]
fn import_cycles_are_small() {
    let manifests = files(&root(), &["Cargo.toml"]);
    let sources = manifests.iter().map(|manifest| manifest.with_file_name("src"));
    let sources: Vec<_> = sources.filter(|sources| sources.is_dir()).collect();
    assert!(sources.contains(&root().join("statemachine/src")), "{sources:?}");
    let mut too_large = Vec::new();
    for sources in &sources {
        let cycles = cycles(&read_crate(sources).graph());
        for cycle in cycles.iter().filter(|cycle| cycle.len() > CYCLE_FILES_MAX) {
            too_large.push(format!("{}: {} files: {cycle:?}", shown(sources), cycle.len()));
        }
    }
    check(&format!("an import cycle has at most {CYCLE_FILES_MAX} files"), &too_large);
}

#[test]
fn cycles_follow_re_exports_and_ignore_tests_and_visibilities() {
    let sources = [
        ("", "mod a; mod b; mod d; mod e; pub use b::c::{Item as Renamed, Other};"),
        ("a", "use crate::{Renamed, d::{self}}; pub fn f() { d::g(); crate::m!(); }"),
        ("b", "pub mod c;"),
        ("b c", "pub struct Item; mod inline { fn h() { super::super::super::a::f(); } }"),
        ("d", "use std::fmt; #[cfg(test)] mod tests { use crate::a::f; }"),
        ("e", "#[macro_export] macro_rules! m { () => {} } pub(in crate::a) fn i() {}"),
    ];
    let mut example = Crate::default();
    for (module, source) in sources {
        let module: Segments = module.split_whitespace().map(str::to_owned).collect();
        example.add_file(&module, source);
    }
    assert_eq!(cycles(&example.graph()), [vec!["a".to_owned(), "b::c".to_owned()]].into());
}

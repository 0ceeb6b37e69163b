//! A tree of values, each of which knows its file, line and key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The lengths above which a diagnostic abbreviates one part of its key, and its message.
const NAME_CHARS_MAX: usize = 200;
const MESSAGE_CHARS_MAX: usize = 2000;
const DIAGNOSTICS_MAX: usize = 1000;

/// Where a value is written.
#[derive(Clone, Debug)]
pub struct Place(Arc<Step>);

/// A key or index below `parent`. Without a parent, it is the name of a file.
#[derive(Debug)]
struct Step {
    parent: Option<Place>,
    name: String,
    line: usize,
}

/// An error or a warning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Diagnostic {
    /// Empty if the cause is in no file.
    pub file: String,
    /// From 1, or 0 for the whole file.
    pub line: usize,
    /// Such as `services.web.ports[0]`.
    pub key: String,
    /// The cause, and then the remedy.
    pub message: String,
}

/// The first distinct diagnostics, by file and line. Services that share an anchor or a volume report the same ones.
#[derive(Default)]
pub(crate) struct Diagnostics {
    first: BTreeSet<Diagnostic>,
    has_more: bool,
}

pub(crate) type Result<T, E = Diagnostic> = std::result::Result<T, E>;

/// A value with its origin.
#[derive(Clone, Debug)]
pub struct Node {
    pub place: Place,
    pub value: Value,
    pub(crate) directive: Option<Directive>,
}

/// The content of a [`Node`].
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    /// An unquoted scalar, which may stand for a number or a boolean.
    Plain(String),
    Text(String),
    List(Vec<Node>),
    Map(BTreeMap<String, Node>),
}

/// A tag that changes how a value merges with that of an earlier file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Directive {
    Reset,
    Override,
}

impl Place {
    pub(crate) fn of_file(name: &str) -> Self {
        Self(Arc::new(Step { parent: None, name: name.into(), line: 0 }))
    }

    /// Returns the place of a key, or of an index in brackets. An empty name only changes the line.
    pub(crate) fn child(&self, name: &str, line: usize) -> Self {
        Self(Arc::new(Step { parent: Some(self.clone()), name: name.into(), line }))
    }

    /// Builds an error or a warning about this place.
    pub fn report(&self, message: impl Into<String>) -> Diagnostic {
        let steps = std::iter::successors(Some(self), |it| it.0.parent.as_ref());
        let mut names: Vec<&str> = steps.map(|it| it.0.name.as_str()).collect();
        let (file, mut key) = (names.pop().unwrap_or_default().into(), String::new());
        for name in names.into_iter().rev().filter(|it| !it.is_empty()) {
            key.extend((!key.is_empty() && !name.starts_with('[')).then_some('.'));
            key.push_str(&abbreviate(name, NAME_CHARS_MAX));
        }
        let message = abbreviate(&message.into(), MESSAGE_CHARS_MAX);
        Diagnostic { file, line: self.0.line, key, message }
    }

    pub(crate) fn node(&self, value: Value) -> Node {
        Node { place: self.clone(), value, directive: None }
    }

    pub(crate) fn text(&self, text: impl Into<String>) -> Node {
        self.node(Value::Text(text.into()))
    }

    pub(crate) fn plain(&self, value: impl fmt::Display) -> Node {
        self.node(Value::Plain(value.to_string()))
    }

    pub(crate) fn map<K: Into<String>>(&self, all: impl IntoIterator<Item = (K, Node)>) -> Node {
        self.node(Value::Map(all.into_iter().map(|(key, it)| (key.into(), it)).collect()))
    }

    pub(crate) fn list(&self, all: impl IntoIterator<Item = Node>) -> Node {
        self.node(Value::List(all.into_iter().collect()))
    }
}

/// Omits the middle of a long text, because the end of a message has the remedy.
fn abbreviate(text: &str, chars_max: usize) -> String {
    let mut offsets = text.char_indices().map(|(offset, _)| offset);
    match (offsets.nth(chars_max / 2), offsets.nth_back(chars_max / 2 - 1)) {
        (Some(start), Some(end)) => format!("{}…{}", &text[..start], &text[end..]),
        _ => text.into(),
    }
}

impl Diagnostics {
    pub(crate) fn push(&mut self, diagnostic: Diagnostic) {
        self.first.insert(diagnostic);
        if self.first.len() > DIAGNOSTICS_MAX {
            self.first.pop_last();
            self.has_more = true;
        }
    }

    pub(crate) fn into_vec(self) -> Vec<Diagnostic> {
        let notice =
            || Diagnostic::general(format!("only the first {DIAGNOSTICS_MAX} messages are shown"));
        self.first.into_iter().chain(self.has_more.then(notice)).collect()
    }
}

impl Diagnostic {
    pub(crate) fn general(message: impl Into<String>) -> Self {
        Place::of_file("").report(message)
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.file.as_str(), self.line) {
            ("", 0) => {}
            ("", line) => write!(f, "line {line}: ")?,
            (file, 0) => write!(f, "{file}: ")?,
            (file, line) => write!(f, "{file}:{line}: ")?,
        }
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for Diagnostic {}

/// Ignores where the values are written.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Node {
    /// Returns the value of a key, if this is a mapping that has it.
    pub fn get(&self, key: &str) -> Option<&Self> {
        if let Value::Map(entries) = &self.value { entries.get(key) } else { None }
    }

    /// Returns the text of a scalar, and otherwise an empty one.
    pub fn as_str(&self) -> &str {
        if let Value::Plain(text) | Value::Text(text) = &self.value { text } else { "" }
    }

    /// Returns the text of a key's value, or an empty one.
    pub fn str_of(&self, key: &str) -> &str {
        self.get(key).map_or("", Self::as_str)
    }

    /// Returns the items of a list. Other values have none.
    pub fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// Returns the items of a key's value.
    pub fn items_of(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    /// Iterates over a mapping. Other values have no entries.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        let entries = if let Value::Map(entries) = &self.value { Some(entries) } else { None };
        entries.into_iter().flatten().map(|(key, it)| (key.as_str(), it))
    }

    /// Iterates over the entries of a key's value.
    pub fn entries_of<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Self)> + use<'a> {
        self.get(key).into_iter().flat_map(Self::entries)
    }

    /// Converts to JSON. An unquoted scalar stays text unless JSON spells it the same way.
    pub fn to_json(&self) -> serde_json::Value {
        match &self.value {
            Value::Null => serde_json::Value::Null,
            Value::Plain(text) => plain_scalar(text),
            Value::Text(text) => text.as_str().into(),
            Value::List(items) => items.iter().map(Self::to_json).collect(),
            Value::Map(all) => all.iter().map(|(key, it)| (key.clone(), it.to_json())).collect(),
        }
    }

    pub(crate) fn error(&self, message: impl Into<String>) -> Diagnostic {
        self.place.report(message)
    }

    pub(crate) fn is_null(&self) -> bool {
        self.value == Value::Null
    }

    pub(crate) fn is_scalar(&self) -> bool {
        matches!(self.value, Value::Plain(_) | Value::Text(_))
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.str_of(key) == "true"
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        if let Value::Map(entries) = &mut self.value { entries.get_mut(key) } else { None }
    }

    /// Iterates over the entries of a key's value, for changing them.
    pub(crate) fn entries_of_mut<'a>(
        &'a mut self,
        key: &str,
    ) -> impl Iterator<Item = (&'a String, &'a mut Self)> + use<'a> {
        let entries = match self.get_mut(key) {
            Some(Self { value: Value::Map(entries), .. }) => Some(entries),
            _ => None,
        };
        entries.into_iter().flatten()
    }

    /// Returns the entries, after turning any other value into an empty mapping.
    pub(crate) fn make_map(&mut self) -> &mut BTreeMap<String, Self> {
        if !self.is_map() {
            (self.value, self.directive) = (Value::Map(BTreeMap::new()), None);
        }
        match &mut self.value {
            Value::Map(entries) => entries,
            _ => unreachable!("it has just become a mapping"),
        }
    }

    /// Returns the value of a key, which is added as null if it is absent.
    pub(crate) fn entry(&mut self, key: &str) -> &mut Self {
        let place = self.place.clone();
        self.make_map().entry(key.into()).or_insert_with(|| place.node(Value::Null))
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Self> {
        if let Value::Map(entries) = &mut self.value { entries.remove(key) } else { None }
    }
}

/// Types an unquoted scalar, unless that would change its spelling.
pub fn plain_scalar(text: &str) -> serde_json::Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => serde_json::Value::Null,
        "true" => true.into(),
        "false" => false.into(),
        _ => match text.parse::<serde_json::Number>().map(|it| (it.to_string(), it)) {
            Ok((spelling, number)) if spelling == text => number.into(),
            _ => text.into(),
        },
    }
}

//! Builds JSON values from the events of a YAML parser, which has the text of each scalar.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail, ensure};
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};
use serde_json::{Map, Value};

const DEPTH_MAX: usize = 100;
/// The maximum memory for the copies that anchors and aliases cause.
const COPIED_BYTES_MAX: usize = 128 << 20;
/// The approximate memory of a value without its text, and of a mapping without its entries.
const VALUE_BYTES: usize = 64;
const MAPPING_BYTES: usize = 512;

/// Parses all documents.
pub(super) fn parse(text: &str) -> anyhow::Result<Vec<Value>> {
    let parser = Parser::new_from_str(text);
    let mut loader = Loader { parser, anchors: BTreeMap::new(), copied_bytes: 0, line: 1 };
    let documents = loader.documents();
    documents.map_err(|error| anyhow!("line {}: {error}", loader.line))
}

/// Types an unquoted scalar, unless that would change its spelling.
pub(super) fn plain_scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" => true.into(),
        "false" => false.into(),
        _ => match text.parse::<serde_json::Number>().map(|it| (it.to_string(), it)) {
            Ok((spelling, number)) if spelling == text => number.into(),
            _ => text.into(),
        },
    }
}

struct Loader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Value>,
    copied_bytes: usize,
    /// The line of the latest event.
    line: usize,
}

impl<'a> Loader<'a> {
    fn next(&mut self) -> anyhow::Result<Event<'a>> {
        match self.parser.next_event().context("unexpected end of the file")? {
            Ok((event, span)) => {
                self.line = span.start.line();
                Ok(event)
            }
            Err(error) => {
                self.line = error.marker().line();
                bail!("{}", error.info())
            }
        }
    }

    fn documents(&mut self) -> anyhow::Result<Vec<Value>> {
        let mut documents = Vec::new();
        loop {
            match self.next()? {
                Event::StreamEnd => return Ok(documents),
                Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
                event => documents.push(self.node(event, 0)?),
            }
        }
    }

    fn node(&mut self, event: Event<'a>, depth: usize) -> anyhow::Result<Value> {
        check_depth(depth)?;
        let (value, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let is_typed = match core_tag(tag.as_deref())? {
                    None => style == ScalarStyle::Plain,
                    Some(name) => name != "str",
                };
                (if is_typed { plain_scalar(&text) } else { text.into() }, anchor)
            }
            Event::SequenceStart(anchor, tag) => {
                core_tag(tag.as_deref())?;
                (self.sequence(depth)?, anchor)
            }
            Event::MappingStart(anchor, tag) => {
                core_tag(tag.as_deref())?;
                (self.mapping(depth)?, anchor)
            }
            Event::Alias(anchor) => {
                let value = self.anchors.get(&anchor).context("an anchor contains itself")?;
                return copy(value, depth, &mut self.copied_bytes);
            }
            _ => bail!("expected a value"),
        };
        if anchor != 0 {
            self.anchors.insert(anchor, copy(&value, depth, &mut self.copied_bytes)?);
        }
        Ok(value)
    }

    fn sequence(&mut self, depth: usize) -> anyhow::Result<Value> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd => return Ok(items.into()),
                event => items.push(self.node(event, depth + 1)?),
            }
        }
    }

    fn mapping(&mut self, depth: usize) -> anyhow::Result<Value> {
        let (mut entries, mut inherited) = (Map::new(), Map::new());
        loop {
            let key = match self.next()? {
                Event::MappingEnd => break,
                Event::Scalar(text, ScalarStyle::Plain, _, None) if text == "<<" => None,
                Event::Scalar(text, ScalarStyle::Plain, ..)
                    if text.starts_with("/*") || text.starts_with("//") =>
                {
                    bail!("comments start with #; quote the key '{text}' if it is none");
                }
                event => Some(self.key(event, depth)?),
            };
            if let Some(key) = key.as_ref().filter(|it| entries.contains_key(*it)) {
                bail!("the mapping repeats the key '{key}'");
            }
            let event = self.next()?;
            match (key, self.node(event, depth + 1)?) {
                (Some(key), value) => drop(entries.insert(key, value)),
                (None, Value::Array(sources)) => {
                    sources.into_iter().try_for_each(|it| merge(&mut inherited, it))?;
                }
                (None, source) => merge(&mut inherited, source)?,
            }
        }
        merge(&mut entries, inherited.into())?;
        Ok(entries.into())
    }

    fn key(&mut self, event: Event<'a>, depth: usize) -> anyhow::Result<String> {
        let written = if let Event::Scalar(text, ..) = &event { Some(text.clone()) } else { None };
        match (written, self.node(event, depth + 1)?) {
            (Some(text), _) => Ok(text.into_owned()),
            (None, Value::String(text)) => Ok(text),
            (None, value @ (Value::Number(_) | Value::Bool(_))) => Ok(value.to_string()),
            _ => bail!("a key must be text; quote a value that starts with {{ or ["),
        }
    }
}

/// Adds the entries of `source` whose keys are absent.
fn merge(entries: &mut Map<String, Value>, source: Value) -> anyhow::Result<()> {
    let Value::Object(source) = source else { bail!("<< takes a mapping or a list of mappings") };
    for (key, value) in source {
        entries.entry(key).or_insert(value);
    }
    Ok(())
}

/// Returns the name of a standard tag. Any other tag asks for processing that would silently be missing.
fn core_tag(tag: Option<&Tag>) -> anyhow::Result<Option<&str>> {
    let Some(tag) = tag else { return Ok(None) };
    let known = ["str", "int", "float", "bool", "null", "seq", "map"];
    ensure!(
        tag.is_yaml_core_schema() && known.contains(&tag.suffix.as_str()),
        "unsupported tag !{}; quote a value that starts with !",
        tag.suffix
    );
    Ok(Some(&tag.suffix))
}

fn check_depth(depth: usize) -> anyhow::Result<()> {
    ensure!(depth <= DEPTH_MAX, "values are nested more than {DEPTH_MAX} levels deep");
    Ok(())
}

fn copy(value: &Value, depth: usize, copied_bytes: &mut usize) -> anyhow::Result<Value> {
    *copied_bytes += memory(value, depth)?;
    let limit = COPIED_BYTES_MAX >> 20;
    ensure!(*copied_bytes <= COPIED_BYTES_MAX, "the aliases expand to more than {limit} MiB");
    Ok(value.clone())
}

/// Estimates the size of a value, and checks that it may be placed at `depth`.
fn memory(value: &Value, depth: usize) -> anyhow::Result<usize> {
    check_depth(depth)?;
    match value {
        Value::String(text) => Ok(VALUE_BYTES + text.len()),
        Value::Array(items) => {
            items.iter().try_fold(VALUE_BYTES, |sum, it| Ok(sum + memory(it, depth + 1)?))
        }
        Value::Object(entries) => entries.iter().try_fold(MAPPING_BYTES, |sum, (key, it)| {
            Ok(sum + VALUE_BYTES + key.len() + memory(it, depth + 1)?)
        }),
        _ => Ok(VALUE_BYTES),
    }
}

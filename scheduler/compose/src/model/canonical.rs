//! Checks one document, and gives it the long syntax, typed scalars and absolute paths.

use std::collections::BTreeMap;

use super::merge::deduplicate;
use super::shape::{Fields, Shape, field};
use super::short;
use crate::node::{Diagnostic, Diagnostics, Directive, Node, Result, Value};
use crate::syntax::growth::Growth;
use crate::syntax::paths::{clean, resolve};
use crate::syntax::scalar::{Scalar, flag};
use crate::syntax::{units, words};

/// The maximum edit distance of a suggested key.
const TYPOS_MAX: usize = 2;
const SOFT_AND_HARD: Shape = Shape::Record(&[("soft", Shape::Integer), ("hard", Shape::Integer)]);

/// The key that marks a bind mount whose source was not written as an absolute path.
pub(crate) const RELATIVE: &str = "x-#relative";

pub(crate) struct Canonicalizer<'a> {
    /// What relative paths start from.
    pub(crate) directory: &'a str,
    pub(crate) home: Option<&'a str>,
    pub(crate) warnings: &'a mut Diagnostics,
    pub(crate) growth: &'a mut Growth,
}

impl Canonicalizer<'_> {
    /// Rewrites a value. Null stays, because an earlier file may supply the value.
    pub(crate) fn apply(&mut self, node: &mut Node, shape: Shape) -> Result<()> {
        if node.directive == Some(Directive::Reset) {
            node.value = Value::Null;
        }
        if node.is_null() {
            return Ok(());
        }
        for layer in shape.layers() {
            if let Shape::Short(rewrite, _) = layer
                && let Some(long) = rewrite(node)?
            {
                // A port range becomes one item for each port.
                if long.items().len() > node.items().len() {
                    self.growth.add_node(&long)?;
                }
                node.value = long.value;
            }
        }
        let shape = shape.core();
        match (shape, &mut node.value) {
            (Shape::Record(fields), Value::Map(entries)) => self.record(entries, fields)?,
            (Shape::Named(inner), Value::Map(entries)) => {
                entries.values_mut().try_for_each(|it| self.apply(it, *inner))?;
            }
            (Shape::List(inner) | Shape::Keyed(inner, _), Value::List(items)) => {
                items.iter_mut().try_for_each(|it| self.apply(it, *inner))?;
                deduplicate(items, shape);
            }
            (Shape::Any, Value::Map(all)) => {
                all.values_mut().try_for_each(|it| self.apply(it, shape))?;
            }
            (Shape::Any, Value::List(all)) => {
                all.iter_mut().try_for_each(|it| self.apply(it, shape))?;
            }
            (Shape::Command, Value::List(_)) => self.apply(node, Shape::List(&Shape::Text))?,
            (Shape::Ulimit, Value::Map(_)) => self.apply(node, SOFT_AND_HARD)?,
            (Shape::Variables | Shape::Labels, Value::List(_) | Value::Map(_)) => {
                self.pairs(node, shape)?;
            }
            (_, Value::Plain(_) | Value::Text(_)) => node.value = self.scalar(node, shape)?,
            _ => return Err(mismatch(node, shape)),
        }
        Ok(())
    }

    fn record(&mut self, entries: &mut BTreeMap<String, Node>, fields: Fields) -> Result<()> {
        for (key, node) in &mut *entries {
            let shape = field(fields, key).or(key.starts_with("x-").then_some(Shape::Any));
            let shape = shape.ok_or_else(|| unknown_key(node, key, fields))?;
            if key == "ports" {
                self.growth.add_ports(short::count_ports(node), &node.place)?;
            }
            self.apply(node, shape)?;
        }
        // Two paths are paths only because of the keys next to them.
        let is = |key: &str, value: &str| entries.get(key).is_some_and(|it| it.as_str() == value);
        let path = if is("type", "bind") {
            let relative =
                entries.get("source").filter(|it| !it.as_str().starts_with('/')).cloned();
            entries.extend(relative.map(|it| (RELATIVE.to_owned(), it)));
            entries.get_mut("source")
        } else if is("driver", "local") {
            let options = entries.get_mut("driver_opts").filter(|it| it.str_of("o") == "bind");
            options.and_then(|it| it.get_mut("device"))
        } else {
            None
        };
        path.map_or(Ok(()), |it| self.apply(it, Shape::Path))
    }

    fn pairs(&mut self, node: &mut Node, shape: Shape) -> Result<()> {
        if let Some(item) = node.items().iter().find(|it| !it.is_scalar()) {
            return Err(item.error("expected KEY=VALUE; quote an item that contains ': '"));
        }
        if let Some(long) = short::pairs(node)? {
            let padded = long.entries().find(|(key, _)| key.ends_with(char::is_whitespace));
            if let (Shape::Variables, Some((_, item))) = (shape, padded) {
                return Err(item.error("the name ends with a space; write NAME=VALUE"));
            }
            node.value = long.value;
        }
        for it in node.make_map().values_mut() {
            self.apply(it, Shape::Loose)?;
            if it.is_null() && matches!(shape, Shape::Labels) {
                it.value = Value::Text(String::new());
            }
        }
        Ok(())
    }

    fn scalar(&mut self, node: &Node, shape: Shape) -> Result<Value> {
        let text = node.as_str();
        let is_plain = matches!(node.value, Value::Plain(_));
        let scalar = if is_plain { Scalar::of_plain(text) } else { Scalar::Text(text) };
        let value = match (shape, scalar) {
            (Shape::Any, Scalar::Time(date, time)) => Some(Value::Text(format!("{date}T{time}Z"))),
            (Shape::Any, Scalar::Float(value)) => Some(Value::Plain(number(value))),
            (Shape::Any, Scalar::Flag(_) | Scalar::Integer(_)) => {
                Some(Value::Plain(scalar.spell()))
            }
            (Shape::Any | Shape::Loose, _) => Some(Value::Text(scalar.spell())),
            (Shape::Text, Scalar::Text(_) | Scalar::Time(..)) => Some(Value::Text(text.into())),
            (Shape::Choice(all), _) => all.contains(&text).then(|| Value::Text(text.into())),
            (Shape::Context, Scalar::Text(_)) if is_remote(text) => Some(Value::Text(text.into())),
            (Shape::Path | Shape::Context, Scalar::Text(_)) => Some(Value::Text(self.path(text))),
            (Shape::Command, Scalar::Text(_)) => Some(self.command(node)?),
            _ => quantity(scalar, shape),
        };
        value.ok_or_else(|| mismatch(node, shape))
    }

    fn path(&self, text: &str) -> String {
        match (text.strip_prefix('~'), self.home) {
            (Some(rest), Some(home)) => clean(&format!("{home}/{rest}")),
            _ if text.is_empty() || text.starts_with(r"\\") => text.into(),
            _ if matches!(text.as_bytes(), [_, b':', b'/' | b'\\', ..]) => text.into(),
            _ => resolve(self.directory, text),
        }
    }

    fn command(&mut self, node: &Node) -> Result<Value> {
        let split = words::split(node.as_str());
        let (words, dropped) =
            split.map_err(|it| node.error(format!("cannot split the command: {it}")))?;
        if let Some(operator) = dropped.chars().next() {
            self.warnings.push(node.error(format!(
                "no shell runs the command, so it ends before '{operator}'; use sh -c \"…\""
            )));
        }
        Ok(Value::List(words.into_iter().map(|it| node.place.text(it)).collect()))
    }
}

fn is_remote(context: &str) -> bool {
    context.contains("://")
        || ["service:", "github.com/", "git@"].iter().any(|it| context.starts_with(it))
}

/// Spells a number as JSON does.
fn number(value: f64) -> String {
    let is_whole = value.fract() == 0.0 && value.abs() < 1e15;
    if is_whole { value.to_string() } else { serde_json::Value::from(value).to_string() }
}

/// Converts a flag or a number. Interpolation leaves them as text.
fn quantity(scalar: Scalar<'_>, shape: Shape) -> Option<Value> {
    let text = scalar.spell();
    Some(match shape {
        Shape::Flag | Shape::OptOut => Value::Plain(flag(&text)?.to_string()),
        Shape::Integer | Shape::Ulimit => Value::Plain(text.parse::<i64>().ok()?.to_string()),
        Shape::Float => {
            let single = text.parse::<f32>().ok().filter(|it| it.is_finite())?;
            Value::Plain(number(single.to_string().parse().ok()?))
        }
        Shape::Bytes => Value::Text(units::bytes(&text)?.to_string()),
        Shape::Duration => Value::Text(units::spell_duration(units::duration(&text)?)),
        Shape::Mode => {
            let radix = if matches!(scalar, Scalar::Text(_)) { 8 } else { 10 };
            Value::Text(format!("0{:o}", u32::from_str_radix(&text, radix).ok()?))
        }
        _ => return None,
    })
}

fn unknown_key(node: &Node, key: &str, fields: Fields) -> Diagnostic {
    // A distance takes time and memory for each pair of characters.
    let length = key.chars().count();
    let candidates = fields.iter().filter(|(name, _)| name.len().abs_diff(length) <= TYPOS_MAX);
    let distances = candidates.map(|(name, _)| (strsim::damerau_levenshtein(key, name), name));
    node.error(match distances.min().filter(|(distance, _)| *distance <= TYPOS_MAX) {
        Some((_, name)) => format!("unknown key; did you mean '{name}'?"),
        None => "unknown key; check its indentation, or start it with x-".into(),
    })
}

pub(super) fn mismatch(node: &Node, shape: Shape) -> Diagnostic {
    let expected = match shape.core() {
        Shape::Choice(all) => &format!("one of {}", all.join(", ")),
        Shape::Flag | Shape::OptOut => "true or false",
        Shape::Integer | Shape::Ulimit => "a whole number",
        Shape::Float => "a number",
        Shape::Bytes => "a size such as 512m",
        Shape::Duration => "a duration such as 1m30s",
        Shape::Mode => "permissions such as 0440",
        Shape::Command => "a string or a list of strings",
        Shape::Variables | Shape::Labels => "a mapping or a list of KEY=VALUE",
        Shape::List(_) | Shape::Keyed(..) => "a list",
        Shape::Named(_) | Shape::Record(_) => "a mapping",
        _ if node.is_scalar() => return node.error("expected a string; put the value in quotes"),
        _ => "a string",
    };
    let found = match &node.value {
        Value::Null => "no value",
        Value::List(_) => "a list",
        Value::Map(_) => "a mapping",
        Value::Plain(text) | Value::Text(text) => &format!("'{text:.60}'"),
    };
    node.error(format!("expected {expected}, found {found}"))
}

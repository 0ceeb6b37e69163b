//! Builds trees from the events of a YAML parser, which has the text of each scalar.

use std::borrow::Cow;
use std::collections::BTreeMap;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use crate::limits::Limits;
use crate::node::{Diagnostic, Directive, Node, Place, Result, Value};

const DEPTH_MAX: usize = 100;
/// The share of [`Limits::bytes`] that the attempts to parse one Compose file may total.
const REPARSING_DIVISOR: usize = 8;
/// The approximate memory of a value without its text, and of a mapping without its entries.
const VALUE_BYTES: usize = 64;
const MAPPING_BYTES: usize = 512;

/// Parses all documents of a text that is not a Compose file.
pub fn parse(text: &str) -> Result<Vec<serde_json::Value>, Diagnostic> {
    Ok(Reader::new(text, false, Limits::FILES).documents("")?.iter().map(Node::to_json).collect())
}

/// Parses all documents, which may use the tags `!reset` and `!override`.
///
/// Docker Compose accepts any indentation within brackets and quotes, where it has no meaning, but YAML does not. So
/// each line that the parser rejects for that reason is indented, and the text is parsed again.
pub(crate) fn parse_compose(text: &str, file: &str, limits: Limits) -> Result<Vec<Node>> {
    let mut lines: Vec<Cow<'_, str>> = text.split('\n').map(Cow::from).collect();
    let (mut repaired, mut parsed_bytes) = (None::<Diagnostic>, 0);
    loop {
        let text = lines.join("\n");
        parsed_bytes += text.len();
        measure(&text, limits)
            .map_err(|(line, cause)| Place::of_file(file).child("", line).report(cause))?;
        let error = match Reader::new(&text, true, limits).documents(file) {
            Ok(documents) => return Ok(documents),
            Err(error) => error,
        };
        let first = match error.message.as_str() {
            "invalid indentation" | "invalid indentation in flow construct" => {
                error.line.saturating_sub(1)
            }
            "invalid indentation in quoted scalar" => error.line,
            _ => lines.len(),
        };
        let line = lines.iter_mut().skip(first).find(|it| matches!(it, Cow::Borrowed(_)));
        let Some(line) = line.filter(|_| parsed_bytes <= limits.bytes / REPARSING_DIVISOR) else {
            // After a bracket or quote that is never closed, the first error is the nearest to it.
            return Err(repaired.filter(|it| error.key.starts_with(&it.key)).unwrap_or(error));
        };
        *line = format!("{:DEPTH_MAX$}{line}", "").into();
        repaired = repaired.filter(|it| error.key.starts_with(&it.key)).or(Some(error));
    }
}

/// A list or mapping that [`measure`] has not seen the end of.
struct Open {
    anchor: usize,
    /// The total before its start.
    start_bytes: usize,
    /// The number of its keys and values.
    children: usize,
    is_services: bool,
}

/// Checks what a text would expand to, without building anything. Returns the line and the cause of an excess, and stops at
/// a syntax error, as the reader will.
fn measure(text: &str, limits: Limits) -> Result<(), (usize, String)> {
    let (mut open, mut anchors) = (Vec::<Open>::new(), BTreeMap::new());
    let (mut bytes, mut is_services) = (0, false);
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let (start_bytes, line) = (bytes, span.start.line());
        let completed = match event {
            Event::Scalar(text, _, anchor, _) => {
                is_services = open.len() == 1 && text == "services";
                bytes += VALUE_BYTES + text.len();
                Some((anchor, start_bytes))
            }
            Event::Alias(anchor) => {
                bytes += anchors.get(&anchor).unwrap_or(&0);
                Some((0, start_bytes))
            }
            Event::MappingStart(anchor, _) | Event::SequenceStart(anchor, _) => {
                bytes += if matches!(event, Event::MappingStart(..)) {
                    MAPPING_BYTES
                } else {
                    VALUE_BYTES
                };
                open.push(Open { anchor, start_bytes, children: 0, is_services });
                None
            }
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop().map(|ended| (ended.anchor, ended.start_bytes))
            }
            _ => None,
        };
        if bytes > limits.bytes {
            return Err((
                line,
                format!("the values and aliases expand to more than {} MiB", limits.bytes >> 20),
            ));
        }
        let (Some((anchor, start_bytes)), Some(parent)) = (completed, open.last_mut()) else {
            continue;
        };
        if anchor != 0 {
            anchors.insert(anchor, bytes - start_bytes);
        }
        parent.children += 1;
        if parent.is_services {
            limits.check_services(parent.children / 2).map_err(|cause| (line, cause))?;
        }
    }
    Ok(())
}

struct Reader<'a> {
    limits: Limits,
    parser: Parser<'a, StrInput<'a>>,
    allows_directives: bool,
    anchors: BTreeMap<usize, Node>,
    copied_bytes: usize,
    /// The line of the latest event.
    line: usize,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str, allows_directives: bool, limits: Limits) -> Self {
        let parser = Parser::new_from_str(text);
        Self {
            limits,
            parser,
            allows_directives,
            anchors: BTreeMap::new(),
            copied_bytes: 0,
            line: 1,
        }
    }

    fn error(&self, place: &Place, message: impl Into<String>) -> Diagnostic {
        Diagnostic { line: self.line, ..place.report(message) }
    }

    fn next(&mut self, place: &Place) -> Result<Event<'a>> {
        match self.parser.next_event() {
            Some(Ok((event, span))) => {
                self.line = span.start.line();
                Ok(event)
            }
            Some(Err(error)) => {
                self.line = error.marker().line();
                Err(self.error(place, error.info()))
            }
            None => Err(self.error(place, "unexpected end of the file")),
        }
    }

    fn documents(mut self, file: &str) -> Result<Vec<Node>> {
        let (file, mut documents) = (Place::of_file(file), Vec::new());
        loop {
            match self.next(&file)? {
                Event::StreamEnd => return Ok(documents),
                Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
                event => documents.push(self.node(event, file.child("", self.line), 0)?),
            }
        }
    }

    fn node(&mut self, event: Event<'a>, place: Place, depth: usize) -> Result<Node> {
        check_depth(depth).map_err(|cause| self.error(&place, cause))?;
        let (value, anchor, directive) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let directive = self.directive(tag.as_deref(), &place)?;
                let is_typed = match tag.filter(|_| directive.is_none()) {
                    None => style == ScalarStyle::Plain,
                    Some(tag) => tag.suffix != "str",
                };
                let value = match &*text {
                    _ if !is_typed => Value::Text(text.into_owned()),
                    "" | "~" | "null" | "Null" | "NULL" => Value::Null,
                    _ => Value::Plain(text.into_owned()),
                };
                (value, anchor, directive)
            }
            Event::SequenceStart(anchor, tag) => {
                let directive = self.directive(tag.as_deref(), &place)?;
                (self.sequence(&place, depth)?, anchor, directive)
            }
            Event::MappingStart(anchor, tag) => {
                let directive = self.directive(tag.as_deref(), &place)?;
                (self.mapping(&place, depth)?, anchor, directive)
            }
            Event::Alias(anchor) => {
                let original = self.anchors.get(&anchor).ok_or("an anchor contains itself".into());
                let copied =
                    original.and_then(|it| copy(it, depth, &mut self.copied_bytes, self.limits));
                let copied = copied.map_err(|cause| self.error(&place, cause))?;
                return Ok(Node { place, ..copied });
            }
            _ => return Err(self.error(&place, "expected a value")),
        };
        let node = Node { place, value, directive };
        if anchor != 0 {
            let copied = copy(&node, depth, &mut self.copied_bytes, self.limits);
            self.anchors.insert(anchor, copied.map_err(|cause| node.error(cause))?);
        }
        Ok(node)
    }

    fn sequence(&mut self, place: &Place, depth: usize) -> Result<Value> {
        let mut items = Vec::new();
        loop {
            let event = self.next(place)?;
            if matches!(event, Event::SequenceEnd) {
                return Ok(Value::List(items));
            }
            let own = place.child(&format!("[{}]", items.len()), self.line);
            items.push(self.node(event, own, depth + 1)?);
        }
    }

    fn mapping(&mut self, place: &Place, depth: usize) -> Result<Value> {
        let (mut entries, mut sources) = (BTreeMap::new(), Vec::new());
        loop {
            let key = match self.next(place)? {
                Event::MappingEnd => break,
                Event::Scalar(text, ScalarStyle::Plain, _, None) if text == "<<" => None,
                Event::Scalar(text, ScalarStyle::Plain, ..)
                    if text.starts_with("/*") || text.starts_with("//") =>
                {
                    let cause =
                        format!("comments start with #; quote the key '{text}' if it is none");
                    return Err(self.error(place, cause));
                }
                event => Some(self.key(event, place, depth)?),
            };
            if let Some(key) = key.as_ref().filter(|it| entries.contains_key(*it)) {
                return Err(self.error(place, format!("the mapping repeats the key '{key}'")));
            }
            let own = place.child(key.as_deref().unwrap_or_default(), self.line);
            let event = self.next(&own)?;
            match (key, self.node(event, own, depth + 1)?) {
                (Some(key), node) => drop(entries.insert(key, node)),
                (None, Node { value: Value::List(all), .. }) => sources.extend(all),
                (None, source) => sources.push(source),
            }
        }
        for source in sources {
            let Value::Map(inherited) = source.value else {
                return Err(source.error("<< takes a mapping or a list of mappings"));
            };
            for (key, node) in inherited {
                entries.entry(key).or_insert(node);
            }
        }
        Ok(Value::Map(entries))
    }

    fn key(&mut self, event: Event<'a>, place: &Place, depth: usize) -> Result<String> {
        let written = if let Event::Scalar(text, ..) = &event { Some(text.clone()) } else { None };
        match (written, self.node(event, place.child("", self.line), depth + 1)?.value) {
            (Some(text), _) => Ok(text.into_owned()),
            (None, Value::Text(text) | Value::Plain(text)) => Ok(text),
            _ => {
                Err(self.error(place, "a key must be text; quote a value that starts with { or ["))
            }
        }
    }

    /// Checks a tag. An unknown one asks for processing that would silently be missing.
    fn directive(&self, tag: Option<&Tag>, place: &Place) -> Result<Option<Directive>> {
        let Some(tag) = tag else { return Ok(None) };
        match (tag.is_yaml_core_schema(), tag.suffix.as_str()) {
            (true, "str" | "int" | "float" | "bool" | "null" | "seq" | "map") => Ok(None),
            (false, "reset") if self.allows_directives => Ok(Some(Directive::Reset)),
            (false, "override") if self.allows_directives => Ok(Some(Directive::Override)),
            (_, name) => Err(self.error(
                place,
                format!("unsupported tag !{name}; quote a value that starts with !"),
            )),
        }
    }
}

fn check_depth(depth: usize) -> Result<(), String> {
    if depth > DEPTH_MAX {
        return Err(format!("values are nested more than {DEPTH_MAX} levels deep"));
    }
    Ok(())
}

/// Copies a value to `depth`, and adds its size to `copied_bytes`.
pub(crate) fn copy(
    node: &Node,
    depth: usize,
    copied_bytes: &mut usize,
    limits: Limits,
) -> Result<Node, String> {
    *copied_bytes += memory(node, depth)?;
    if *copied_bytes > limits.copied_bytes {
        return Err(format!("the aliases expand to more than {} MiB", limits.copied_bytes >> 20));
    }
    Ok(node.clone())
}

/// Estimates the size of a value, and checks that it may be placed at `depth`.
pub(crate) fn memory(node: &Node, depth: usize) -> Result<usize, String> {
    check_depth(depth)?;
    match &node.value {
        Value::List(items) => {
            items.iter().try_fold(VALUE_BYTES, |sum, it| Ok(sum + memory(it, depth + 1)?))
        }
        Value::Map(entries) => entries.iter().try_fold(MAPPING_BYTES, |sum, (key, it)| {
            Ok(sum + VALUE_BYTES + key.len() + memory(it, depth + 1)?)
        }),
        _ => Ok(VALUE_BYTES + node.as_str().len()),
    }
}

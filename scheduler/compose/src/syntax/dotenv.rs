//! Parses `.env` and the files of `env_file`.

use std::collections::{BTreeMap, BTreeSet};

use super::variables::{Lookup, expand};
use crate::node::{Place, Result};

/// The maximum size of all values of one file after interpolation.
const VALUES_BYTES_MAX: usize = 16 << 20;

pub(crate) type Variables = BTreeMap<String, String>;

/// Adds the variables of a file to `into`. A reference prefers `outer` to them. `is_raw` leaves values as written.
/// Returns the size of the values.
pub(crate) fn parse(
    (text, file): (&str, &str),
    is_raw: bool,
    outer: Lookup<'_>,
    into: &mut Variables,
    unset: &mut BTreeSet<String>,
) -> Result<usize> {
    let (mut rest, mut bytes) = (text, 0);
    loop {
        rest = rest.trim_start();
        let start = text.len() - rest.len();
        let error = |key: &str, cause: String| {
            Place::of_file(file).child(key, 1 + text[..start].matches('\n').count()).report(cause)
        };
        if rest.is_empty() {
            return Ok(bytes);
        } else if rest.starts_with('#') {
            rest = split_line(rest).1;
            continue;
        }
        // One line can have any number of quoted values, so this must not search for its end.
        let end = rest.find(|it: char| it == '\n' || it == '=' || it == ':' && !is_raw);
        let (name, tail) = rest.split_at(end.unwrap_or(rest.len()));
        let name = name.trim_end();
        let exported = name.strip_prefix("export").filter(|it| it.starts_with([' ', '\t']));
        let name = exported.map_or(name, str::trim_start);
        if !name.chars().all(|it| it.is_alphanumeric() || "_.-[]".contains(it)) {
            return Err(error(
                "",
                "expected NAME=VALUE, with letters, digits and _.-[] in the name".into(),
            ));
        }
        let (value, after) = match tail.strip_prefix(['=', ':']) {
            None => (outer(name).map(str::to_owned), tail),
            Some(written) if is_raw => {
                let (line, below) = split_line(written);
                (Some(line.into()), below)
            }
            Some(written) => {
                let lookup =
                    |name: &str| outer(name).or_else(|| into.get(name).map(String::as_str));
                let (value, after) =
                    value(written, &lookup, unset).map_err(|it| error(name, it))?;
                (Some(value), after)
            }
        };
        bytes += value.as_ref().map_or(0, String::len);
        if bytes > VALUES_BYTES_MAX {
            return Err(error(name, format!("the values exceed {} MiB", VALUES_BYTES_MAX >> 20)));
        }
        into.extend(value.map(|it| (name.to_owned(), it)));
        rest = after;
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Reads one value, and also returns the text after it.
fn value<'a>(
    text: &'a str,
    lookup: Lookup<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<(String, &'a str), String> {
    let text = text.trim_start_matches([' ', '\t']);
    let Some(quote) = text.chars().next().filter(|it| "'\"".contains(*it)) else {
        let (line, below) = split_line(text);
        let uncommented = line.split_once(" #").map_or(line, |(before, _)| before);
        return Ok((expand(uncommented.trim_end(), lookup, unset)?, below));
    };
    let (mut value, mut characters) = (String::new(), text[1..].chars());
    let mut next = || characters.next().ok_or_else(|| format!("the closing {quote} is missing"));
    loop {
        match next()? {
            '\\' => match (next()?, quote) {
                (escaped, _) if escaped == quote => value.push(quote),
                ('$', '"') => value.push_str("$$"),
                (escaped, '"') if control(escaped).is_some() => value.extend(control(escaped)),
                (other, _) => value.extend(['\\', other]),
            },
            other if other == quote => break,
            other => value.push(other),
        }
    }
    Ok((if quote == '"' { expand(&value, lookup, unset)? } else { value }, characters.as_str()))
}

/// Returns the character that an escape sequence stands for.
fn control(letter: char) -> Option<char> {
    "abfnrtv\\".find(letter).map(|at| b"\x07\x08\x0c\n\r\t\x0b\\"[at].into())
}

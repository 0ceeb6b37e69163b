//! Replaces `$NAME`, `${NAME}` and their forms with a default, an alternative or an error.

use std::collections::BTreeSet;

/// The maximum nesting of `${A:-${B}}`.
const NESTING_MAX: usize = 32;
/// The maximum length of one value after interpolation.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// Returns the value of a variable.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Option<&'a str>;

/// Interpolates a text, and adds to `unset` the variables that became empty for want of a value.
pub(crate) fn expand(
    text: &str,
    lookup: Lookup<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<String, String> {
    Expansion { lookup, unset }.text(text, 0)
}

struct Expansion<'a, 'b> {
    lookup: Lookup<'a>,
    unset: &'b mut BTreeSet<String>,
}

impl Expansion<'_, '_> {
    fn text(&mut self, mut rest: &str, depth: usize) -> Result<String, String> {
        if depth > NESTING_MAX {
            return Err(format!("variables are nested more than {NESTING_MAX} levels deep"));
        }
        let mut result = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            result.push_str(before);
            let (value, remainder) = match (after.strip_prefix('{'), split_name(after)) {
                (Some(inside), _) => self.braced(inside, depth)?,
                (None, ("", _)) => ("$".into(), after.strip_prefix('$').unwrap_or(after)),
                (None, (name, remainder)) => (self.value(name), remainder),
            };
            result.push_str(&value);
            if result.len() > VALUE_BYTES_MAX {
                return Err(format!(
                    "the variables expand to more than {} MiB",
                    VALUE_BYTES_MAX >> 20
                ));
            }
            rest = remainder;
        }
        Ok(result + rest)
    }

    fn value(&mut self, name: &str) -> String {
        let value = (self.lookup)(name);
        if value.is_none() {
            self.unset.insert(name.into());
        }
        value.unwrap_or_default().into()
    }

    /// Evaluates what follows `${`, and also returns the text after its `}`.
    fn braced<'t>(&mut self, text: &'t str, depth: usize) -> Result<(String, &'t str), String> {
        let invalid = || "invalid variable after '${'; write $$ for a dollar sign".to_owned();
        let (name, after) =
            Some(split_name(text)).filter(|it| !it.0.is_empty()).ok_or_else(invalid)?;
        if let Some(rest) = after.strip_prefix('}') {
            return Ok((self.value(name), rest));
        }
        let operation = after.strip_prefix(':').unwrap_or(after);
        let operand = operation.strip_prefix(['-', '+', '?']).ok_or_else(invalid)?;
        let end = closing_brace(operand).ok_or_else(invalid)?;
        let value = (self.lookup)(name).filter(|it| !(it.is_empty() && after.starts_with(':')));
        let value = match (&operation[..1], value) {
            ("-", None) | ("+", Some(_)) => self.text(&operand[..end], depth + 1)?,
            ("?", None) => {
                let reason = self.text(&operand[..end], depth + 1)?;
                let remedy = if reason.is_empty() { "set it, or add it to .env" } else { &reason };
                return Err(format!("the required variable {name} has no value: {remedy}"));
            }
            (_, value) => value.unwrap_or_default().into(),
        };
        Ok((value, &operand[end + 1..]))
    }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|it: char| it.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(
        text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(text.len()),
    )
}

/// Finds the brace on this line that balances an open one, or else the last one. Like Docker Compose, it does not
/// count the character after an opening brace.
fn closing_brace(text: &str) -> Option<usize> {
    let (mut open, mut last) = (1, None);
    let mut bytes = text.bytes().enumerate().take_while(|(_, it)| *it != b'\n');
    while let Some((at, byte)) = bytes.next() {
        if byte == b'}' {
            (open, last) = (open - 1, Some(at));
        } else if byte == b'{' {
            open += 1;
            last = bytes.next().filter(|(_, it)| *it == b'}').map(|(at, _)| at).or(last);
        }
        if open == 0 {
            break;
        }
    }
    last
}

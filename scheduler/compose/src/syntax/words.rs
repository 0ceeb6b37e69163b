//! Splits a `command` that is written as one string. No shell runs it.

/// The arguments, and the text from the first unquoted shell operator on, which Docker Compose drops.
pub(crate) fn split(text: &str) -> Result<(Vec<String>, &str), &'static str> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The character that ends the current quotation or substitution.
    let mut closer = None;
    let mut characters = text.char_indices();
    while let Some((at, next)) = characters.next() {
        let is_verbatim = matches!(closer, Some('`' | ')'));
        let kept = match (closer, next) {
            (None | Some('"' | '`' | ')'), '\\') => {
                match characters.next().ok_or("it ends with a backslash")?.1 {
                    escaped if is_verbatim => {
                        word.get_or_insert_default().push('\\');
                        Some(escaped)
                    }
                    'n' => Some('\n'),
                    't' => Some('\t'),
                    escaped => Some(escaped),
                }
            }
            (Some(end), _) if next == end => {
                closer = None;
                is_verbatim.then_some(next)
            }
            (None, ' ' | '\t' | '\r' | '\n') => {
                words.extend(word.take());
                continue;
            }
            (None, '"' | '\'' | '`') => {
                closer = Some(next);
                (next == '`').then_some(next)
            }
            (None, '(') if word.as_ref().is_some_and(|it| it.ends_with('$')) => {
                closer = Some(')');
                Some(next)
            }
            (None | Some(')'), '(') | (None, ')') => return Err("it has an unquoted parenthesis"),
            (None, ';' | '&' | '|' | '<' | '>') => {
                let is_descriptor = |it: &String| {
                    next == '>' && !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit())
                };
                words.extend(word.filter(|it| !is_descriptor(it)));
                return Ok((words, &text[at..]));
            }
            _ => Some(next),
        };
        word.get_or_insert_default().extend(kept);
    }
    if closer.is_some() {
        return Err("a quotation is not closed");
    }
    words.extend(word);
    Ok((words, ""))
}

//! Chooses the few lines of a log that are most likely to say what went wrong. Nothing is decided by them.

/// The words that mark an error, in any case.
pub(super) const ERROR_WORDS: [&str; 12] = [
    "error",
    "exception",
    "panic",
    "fatal",
    "traceback",
    "failed",
    "refused",
    "denied",
    "timeout",
    "timed out",
    "too many",
    "cannot",
];
/// The number of last lines, and of errors before those.
const LAST_LINES_MAX: usize = 5;
const ERRORS_MAX: usize = 3;
const OMISSION: &str = "…";

/// The frames of a stack trace are indented, and the line that starts it is not.
fn is_error(line: &str) -> bool {
    let lowercase = line.to_ascii_lowercase();
    !line.starts_with(char::is_whitespace)
        && ERROR_WORDS.iter().any(|word| lowercase.contains(word))
}

/// Returns the positions of the first of each different error, in the given order. Times and ids do not count.
fn distinct_errors(lines: &[&str], order: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut seen = std::collections::BTreeSet::new();
    let is_new = |at: &usize| {
        is_error(lines[*at])
            && seen.insert(lines[*at].replace(|it: char| it.is_ascii_hexdigit(), ""))
    };
    order.filter(is_new).take(ERRORS_MAX).collect()
}

/// Returns the last lines, after the latest errors that precede them, each with its first frame.
pub(super) fn ending(lines: &[&str]) -> Vec<String> {
    let tail = lines.len().saturating_sub(LAST_LINES_MAX);
    let mut chosen: std::collections::BTreeSet<usize> = (tail..lines.len()).collect();
    for at in distinct_errors(lines, (0..lines.len()).rev()) {
        let has_frame = lines.get(at + 1).is_some_and(|next| next.starts_with(char::is_whitespace));
        chosen.extend(at..=at + usize::from(has_frame));
    }
    let mut shown = Vec::new();
    for at in &chosen {
        let follows_gap = !shown.is_empty() && !chosen.contains(&(at - 1));
        shown.extend(follows_gap.then(|| OMISSION.to_owned()));
        shown.push(lines[*at].to_owned());
    }
    shown
}

/// Returns the first errors.
pub(super) fn errors(lines: &[&str]) -> Vec<String> {
    distinct_errors(lines, 0..lines.len()).into_iter().map(|at| lines[at].to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_a_stack_trace_precedes_the_last_lines() {
        let text = "listening\n      throw er; // Unhandled 'error' event\nError: getaddrinfo ENOTFOUND db\n    at onlookup\n    \
                    at next\n  errno: -3008,\n  code: 'ENOTFOUND',\n  hostname: 'db'\n}\n\nNode.js v20";
        let lines: Vec<_> = text.lines().collect();
        let shown = ending(&lines);
        assert_eq!(shown[..3], ["Error: getaddrinfo ENOTFOUND db", "    at onlookup", OMISSION]);
        assert_eq!(shown[3..], lines[lines.len() - LAST_LINES_MAX..]);
        assert_eq!(ending(&["no rows"]), ["no rows"]);
        assert!(ending(&[]).is_empty());
    }

    #[test]
    fn a_repeated_error_is_shown_once() {
        let lines =
            ["GET /", "12:01 ERROR: no table", "12:02 ERROR: no table", "FATAL: too many clients"];
        assert_eq!(errors(&lines), [lines[1], lines[3]]);
    }
}

//! Chooses the few lines of a log that are most likely to say what went wrong. Nothing is decided by them.

use std::collections::{BTreeMap, BTreeSet};

/// The words that mark an error, in any case.
pub(super) const ERROR_WORDS: [&str; 21] = [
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
    "could not",
    "unable",
    "critical",
    "unauthorized",
    "forbidden",
    "expired",
    "invalid",
    "unavailable",
    "no space",
];
/// The number of last lines, and of errors before those.
const LAST_LINES_MAX: usize = 5;
const ERRORS_MAX: usize = 3;
/// The number of errors from a workload and its dependencies.
const FIRST_ERRORS_MAX: usize = 4;
const OMISSION: &str = "…";

/// The frames of a stack trace are indented, and the line that starts it is not.
fn is_error(line: &str) -> bool {
    let lowercase = line.to_ascii_lowercase();
    !line.starts_with(char::is_whitespace)
        && ERROR_WORDS.iter().any(|word| lowercase.contains(word))
}

/// Removes the times and ids from a line.
fn pattern(line: &str) -> String {
    line.replace(|it: char| it.is_ascii_hexdigit(), "")
}

/// Returns the positions of the first of each different error, in the given order.
fn distinct_errors(lines: &[&str], order: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut seen = BTreeSet::new();
    let is_new = |at: &usize| is_error(lines[*at]) && seen.insert(pattern(lines[*at]));
    order.filter(is_new).take(ERRORS_MAX).collect()
}

/// Returns the last lines, after the latest errors that precede them, each with its first frame.
pub(super) fn ending(lines: &[&str]) -> Vec<String> {
    let tail = lines.len().saturating_sub(LAST_LINES_MAX);
    let mut chosen: BTreeSet<usize> = (tail..lines.len()).collect();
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

/// Returns the first error of each workload, and then their next ones. Errors that are also among the `usual` come last.
pub(super) fn errors<'a>(
    lines: &[(&'a str, &'a str)],
    usual: &[(&str, &str)],
) -> Vec<(&'a str, &'a str)> {
    let usual: BTreeSet<_> =
        usual.iter().map(|(workload, line)| (*workload, pattern(line))).collect();
    let (mut seen, mut counts) = (BTreeSet::new(), BTreeMap::new());
    let mut found = Vec::new();
    for &(workload, line) in lines.iter().filter(|(_, line)| is_error(line)) {
        let key = (workload, pattern(line));
        let is_usual = usual.contains(&key);
        if seen.insert(key) {
            let count: &mut usize = counts.entry((workload, is_usual)).or_default();
            found.push(((is_usual, *count), (workload, line)));
            *count += 1;
        }
    }
    found.sort_by_key(|(rank, _)| *rank);
    found.into_iter().take(FIRST_ERRORS_MAX).map(|(_, line)| line).collect()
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
    fn new_errors_of_each_workload_come_first_and_once() {
        let lines = [
            ("web", "GET /"),
            ("web", "12:00 error: no favicon"),
            ("web", "12:01 ERROR: no table"),
            ("web", "12:02 ERROR: no table"),
            ("web", "12:03 request failed"),
            ("db", "FATAL: too many clients"),
        ];
        let found = errors(&lines, &[("web", "11:00 error: no favicon")]);
        assert_eq!(found, [lines[2], lines[5], lines[4], lines[1]]);
    }
}

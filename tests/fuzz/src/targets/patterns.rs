//! The regular expressions of constraints and log searches. The first line is a pattern, and the rest is the text to match.

use scheduler_core::pattern::Pattern;
use task_logs::api::Query;

use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let input = String::from_utf8_lossy(input);
    let (pattern, text) = input.split_once('\n').unwrap_or((&input, ""));
    let _ = Query { workloads: vec!["a".into()], grep: Some(pattern.into()), ..Query::default() }
        .check();
    Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(text).is_some())
}

pub(super) fn seeds() -> Seeds {
    seeds::inline(&[
        "rack-[1-3]|a.*\nrack-2",
        "^(?!node-[01]).*$\nnode-2",
        "(?i)(a|b){1,3}?\\1(?<=a)\\b\nbAa",
        "\\p{Alpha}++[a-z&&[^b]]?\\d*+\nab12",
        "(?<n>a)(?>\\k<n>{2})\\Q.\\E\\x41\\u0042\naaa.AB",
        "a\\h\\H(?<!b{1,2}|c)$\\Z\na\u{a0}a\r\n",
        "(?=a)((a{2}){3,}){0,4}\naaaaaa",
    ])
}

//! Evaluates Marathon's label selectors, such as `env==prod, tier in (web, api), public`.

use serde_json::Value;

use scheduler_admission::Error;

/// Terms that must all hold.
#[derive(Debug, Default)]
pub(super) struct Selector(Vec<Term>);

#[derive(Debug)]
struct Term {
    key: String,
    /// The label must exist, and be among these values exactly if `is_included`.
    values: Vec<String>,
    is_included: bool,
}

impl Selector {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let mut depth = 0;
        let terms = text.split(|c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            c == ',' && depth == 0
        });
        let terms =
            terms.map(str::trim).filter(|it| !it.is_empty()).map(term).collect::<Option<_>>();
        terms.map(Self).ok_or_else(|| Error::BadRequest(format!("Invalid label selector '{text}'")))
    }

    pub(super) fn matches(&self, labels: &Value) -> bool {
        self.0.iter().all(|term| {
            labels[&term.key]
                .as_str()
                .is_some_and(|value| term.values.iter().any(|it| it == value) == term.is_included)
        })
    }
}

fn term(text: &str) -> Option<Term> {
    let word = |text: &str| text.trim().replace('\\', "");
    for (operator, is_included) in [("==", true), ("!=", false)] {
        if let Some((key, value)) = text.split_once(operator) {
            return Some(Term { key: word(key), values: vec![word(value)], is_included });
        }
    }
    for (operator, is_included) in [(" notin ", false), (" in ", true)] {
        if let Some((key, list)) = text.split_once(operator) {
            let list = list.trim().strip_prefix('(')?.strip_suffix(')')?;
            return Some(Term {
                key: word(key),
                values: list.split(',').map(word).collect(),
                is_included,
            });
        }
    }
    (!text.contains(['=', '(', ')'])).then(|| Term {
        key: word(text),
        values: Vec::new(),
        is_included: false,
    })
}

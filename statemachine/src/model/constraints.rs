//! Offer constraints. For each role, an agent must satisfy all constraints of at least one group.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use regex_lite::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use crate::model::agent;
use crate::types::id::Role;

/// The maximum length of a pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 1000;

/// The maximum number of patterns per framework. Matching them blocks the leader.
pub const PATTERNS_MAX: usize = 1000;

/// The size classes of compiled patterns, in bytes. Larger patterns are rejected; the limit is more than twice the
/// default of Mesos.
const COMPILED_BYTES: [usize; 2] = [1 << 10, 8 << 10];

/// The maximum nesting depth of a pattern's groups.
const DEPTH_MAX: u32 = 50;

/// A framework's offer constraints. Roles without an entry are unconstrained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OfferConstraints(pub Arc<BTreeMap<Role, Vec<Group>>>);

/// Constraints that must all hold.
pub type Group = Vec<Constraint>;

/// A predicate on one property of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// The property.
    #[serde(rename = "s")]
    pub selector: Selector,
    /// The condition.
    #[serde(rename = "p")]
    pub predicate: Predicate,
}

/// A property of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    /// The first attribute with this name.
    #[serde(rename = "a")]
    Attribute(Arc<str>),
    /// The hostname.
    #[serde(rename = "h")]
    Hostname,
    /// The fault domain's region.
    #[serde(rename = "r")]
    Region,
    /// The fault domain's zone.
    #[serde(rename = "z")]
    Zone,
}

/// A condition on a property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Predicate {
    /// The property exists.
    #[serde(rename = "e")]
    Exists,
    /// The property does not exist.
    #[serde(rename = "n")]
    NotExists,
    /// The text equals this value.
    #[serde(rename = "q")]
    TextEquals(Arc<str>),
    /// The text differs from this value, or the property does not exist.
    #[serde(rename = "u")]
    TextNotEquals(Arc<str>),
    /// The whole text matches.
    #[serde(rename = "m")]
    TextMatches(Pattern),
    /// The whole text does not match, or the property does not exist.
    #[serde(rename = "x")]
    TextNotMatches(Pattern),
}

/// A regular expression that matches in linear time. A pattern read from the journal is compiled on first use.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Arc<str>", into = "Arc<str>")]
pub struct Pattern {
    text: Arc<str>,
    compiled: Arc<OnceLock<Option<Program>>>,
}

/// A compiled pattern and an upper bound on its size, in KiB.
#[derive(Debug)]
struct Program(Regex, usize);

/// Why a pattern is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern is longer than [`PATTERN_BYTES_MAX`].
    #[error("the pattern is {0} bytes long; the limit is {PATTERN_BYTES_MAX}")]
    TooLong(usize),
    /// The pattern does not compile, or exceeds the compiled size limit.
    #[error("the pattern '{0}' is not valid: {1}")]
    Invalid(Arc<str>, String),
}

impl Pattern {
    /// Compiles a pattern and checks its size.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong(text.len()));
        }
        match compile(text) {
            Ok(program) => {
                Ok(Self { text: text.into(), compiled: Arc::new(OnceLock::from(Some(program))) })
            }
            Err(error) => Err(PatternError::Invalid(text.into(), error)),
        }
    }

    /// Returns the pattern's source text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns whether the whole text matches. An invalid pattern, which another version could have written to the
    /// journal, matches nothing.
    pub fn is_match(&self, text: &str) -> bool {
        let compiled = self.compiled.get_or_init(|| compile(&self.text).ok());
        compiled.as_ref().is_some_and(|program| program.0.is_match(text))
    }

    /// Returns the relative cost of matching. Compiling costs as much as matching a large pattern.
    fn effort(&self) -> usize {
        self.compiled.get().and_then(|it| it.as_ref()).map_or(8, |program| program.1)
    }
}

fn compile(text: &str) -> Result<Program, String> {
    let build = |text: &str, size| {
        let mut builder = RegexBuilder::new(text);
        let built = builder.size_limit(size).nest_limit(DEPTH_MAX).build();
        built.map(|regex| Program(regex, size >> 10)).map_err(|it| it.to_string())
    };
    let [small, large] = COMPILED_BYTES;
    let text = &*without_quotes(text);
    // Compiled alone first, because `a)|(b` would be valid inside the group.
    build(text, large)?;
    let whole = format!("^(?:{text})$");
    build(&whole, small).or_else(|_| build(&whole, large))
}

/// Escapes each character between `\Q` and `\E`. Java and RE2 support this quoting, but `regex-lite` does not.
fn without_quotes(text: &str) -> Cow<'_, str> {
    if !text.contains(r"\Q") {
        return text.into();
    }
    let (mut plain, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        plain += before;
        if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, next) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain += &regex_lite::escape(literal);
            rest = next;
        } else {
            // The next character is escaped, and may itself be a backslash.
            let mut next = after.chars();
            plain.push('\\');
            plain.extend(next.next());
            rest = next.as_str();
        }
    }
    (plain + rest).into()
}

impl From<Arc<str>> for Pattern {
    fn from(text: Arc<str>) -> Self {
        Self { text, compiled: Arc::default() }
    }
}

impl From<Pattern> for Arc<str> {
    fn from(pattern: Pattern) -> Self {
        pattern.text
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Pattern {}

/// The value of a selected property.
#[derive(Clone, Copy)]
enum Property<'a> {
    Nothing,
    Text(&'a str),
    /// An attribute that is not of type TEXT.
    Other,
}

impl OfferConstraints {
    /// Returns whether there are no constraints.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of patterns.
    pub fn patterns(&self) -> usize {
        let is_pattern = |it: &&Constraint| {
            matches!(it.predicate, Predicate::TextMatches(_) | Predicate::TextNotMatches(_))
        };
        self.0.values().flatten().flatten().filter(is_pattern).count()
    }

    /// Returns the relative cost of checking one agent for this role.
    pub(crate) fn effort(&self, role: &Role) -> usize {
        let constraints = self.0.get(role).into_iter().flatten().flatten();
        constraints
            .map(|constraint| match &constraint.predicate {
                Predicate::TextMatches(pattern) | Predicate::TextNotMatches(pattern) => {
                    pattern.effort()
                }
                Predicate::Exists
                | Predicate::NotExists
                | Predicate::TextEquals(_)
                | Predicate::TextNotEquals(_) => 0,
            })
            .sum()
    }

    /// Returns whether an agent may be offered to this role.
    pub fn allow(&self, role: &Role, agent: &agent::Description) -> bool {
        let groups = self.0.get(role);
        groups.is_none_or(|groups| {
            groups.iter().any(|group| group.iter().all(|constraint| constraint.holds(agent)))
        })
    }
}

impl Constraint {
    fn holds(&self, agent: &agent::Description) -> bool {
        let found = self.selector.find(agent);
        match (&self.predicate, found) {
            (Predicate::Exists, found) => !matches!(found, Property::Nothing),
            (Predicate::NotExists, found) => matches!(found, Property::Nothing),
            // As in Mesos, a non-text attribute satisfies every text predicate.
            (_, Property::Other)
            | (Predicate::TextNotEquals(_) | Predicate::TextNotMatches(_), Property::Nothing) => {
                true
            }
            (Predicate::TextEquals(_) | Predicate::TextMatches(_), Property::Nothing) => false,
            (Predicate::TextEquals(wanted), Property::Text(text)) => **wanted == *text,
            (Predicate::TextNotEquals(unwanted), Property::Text(text)) => **unwanted != *text,
            (Predicate::TextMatches(pattern), Property::Text(text)) => pattern.is_match(text),
            (Predicate::TextNotMatches(pattern), Property::Text(text)) => !pattern.is_match(text),
        }
    }
}

impl Selector {
    fn find<'a>(&self, agent: &'a agent::Description) -> Property<'a> {
        let domain = agent.domain.as_ref();
        let text = match self {
            Self::Hostname => Some(&*agent.hostname),
            Self::Region => domain.map(|domain| &*domain.region),
            Self::Zone => domain.map(|domain| &*domain.zone),
            Self::Attribute(name) => {
                let mut named = agent.attributes.iter().filter(|attribute| attribute.name == *name);
                return match named.next().map(|attribute| &attribute.text) {
                    None => Property::Nothing,
                    Some(None) => Property::Other,
                    Some(Some(text)) => Property::Text(text),
                };
            }
        };
        text.map_or(Property::Nothing, Property::Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::{Attribute, Domain};
    use crate::testing::World;

    fn agent() -> agent::Description {
        let attribute = |name: &str, text: Option<&str>| Attribute {
            name: name.into(),
            text: text.map(Into::into),
        };
        agent::Description {
            hostname: "node-7".into(),
            attributes: vec![
                attribute("rack", Some("a")),
                attribute("rack", Some("b")),
                attribute("cores", None),
            ],
            domain: Some(Domain { region: "eu".into(), zone: "eu-1".into() }),
            ..World::new().hello(None, "cpus:1").description
        }
    }

    fn check(selector: Selector, predicate: Predicate, holds: bool) {
        let constraint = Constraint { selector, predicate };
        assert_eq!(constraint.holds(&agent()), holds, "{constraint:?}");
    }

    fn attribute(name: &str) -> Selector {
        Selector::Attribute(name.into())
    }

    fn matches(pattern: &str) -> Predicate {
        Predicate::TextMatches(Pattern::new(pattern).expect("a pattern"))
    }

    #[test]
    fn the_first_attribute_of_a_name_counts() {
        check(attribute("rack"), Predicate::TextEquals("a".into()), true);
        check(attribute("rack"), Predicate::TextEquals("b".into()), false);
        check(attribute("rack"), Predicate::TextNotEquals("b".into()), true);
        check(attribute("rack"), Predicate::Exists, true);
        check(attribute("rack"), Predicate::NotExists, false);
    }

    #[test]
    fn non_text_attributes_always_match_and_missing_ones_only_negations() {
        let pattern = || Pattern::new("x").expect("a pattern");
        for (name, denied, asserted) in [("cores", true, true), ("none", true, false)] {
            check(attribute(name), Predicate::TextEquals("x".into()), asserted);
            check(attribute(name), Predicate::TextMatches(pattern()), asserted);
            check(attribute(name), Predicate::TextNotEquals("x".into()), denied);
            check(attribute(name), Predicate::TextNotMatches(pattern()), denied);
            check(attribute(name), Predicate::Exists, name == "cores");
        }
    }

    #[test]
    fn patterns_match_the_whole_text() {
        check(Selector::Hostname, matches("node-[0-9]+"), true);
        check(Selector::Hostname, matches("node"), false);
        check(Selector::Hostname, matches("node|node-7"), true);
        check(Selector::Hostname, matches(r"\w+-\d"), true);
        check(Selector::Hostname, matches(r"\Qnode-7\E"), true);
        check(Selector::Hostname, matches(r"n.*\Q-7"), true);
        check(Selector::Hostname, matches(r"\Qnode-.\E"), false);
        check(Selector::Hostname, matches(r"\\Q|node-\d\Q\E"), true);
        check(Selector::Region, matches("e."), true);
        check(Selector::Zone, Predicate::TextEquals("eu-1".into()), true);
    }

    #[test]
    fn invalid_and_oversized_patterns_are_rejected() {
        for pattern in ["(", "a{1000}{1000}", "\\w{5000}", "(?P<x", "a)|(b", &"a".repeat(1001)] {
            let rejected = Pattern::new(pattern).expect_err("no pattern").to_string();
            assert!(rejected.starts_with("the pattern"), "{rejected}");
            assert!(!rejected.contains('\n'), "{rejected}");
        }
        Pattern::new(r"[a-z0-9._-]{1,63}(\.example\.com)?").expect("Mesos accepts this pattern");
        let deep = format!("{}{}", "(".repeat(100), ")".repeat(100));
        assert!(Pattern::new(&deep).is_err());
        assert!(!Pattern::from(Arc::from("(")).is_match("("), "an invalid pattern matches nothing");
    }

    #[test]
    fn one_fully_satisfied_group_is_sufficient() {
        let rack = |rack: &str| Constraint {
            selector: attribute("rack"),
            predicate: Predicate::TextEquals(rack.into()),
        };
        let host = Constraint { selector: Selector::Hostname, predicate: matches("node-.*") };
        let allow = |groups: Vec<Group>| {
            let constraints = OfferConstraints(Arc::new([("a".into(), groups)].into()));
            assert!(constraints.allow(&"b".into(), &agent()), "none for this role");
            constraints.allow(&"a".into(), &agent())
        };
        assert!(allow(vec![vec![rack("z")], vec![rack("a"), host.clone()]]));
        assert!(!allow(vec![vec![rack("z"), host], vec![rack("b")]]));
    }
}

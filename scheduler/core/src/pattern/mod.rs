//! The regular expressions of constraints, in Java's syntax.
//!
//! Most patterns use the cluster's engine, which takes linear time. It lacks lookaround, backreferences, possessive
//! repetition and Java's character classes, so those patterns use a backtracking matcher with a fixed number of steps.

mod class;
mod parse;
mod program;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use statemachine::offer::{self, PatternError};

use self::program::Program;

/// A regular expression for a whole value. A pattern that is read from the journal is compiled on first use.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Arc<str>", into = "Arc<str>")]
pub struct Pattern {
    text: Arc<str>,
    engine: Arc<OnceLock<Result<Engine, String>>>,
}

#[derive(Debug)]
enum Engine {
    Linear(offer::Pattern),
    Backtracking(Program),
}

impl Pattern {
    /// Compiles a pattern, or returns what is wrong with it.
    pub fn new(text: &str) -> Result<Self, String> {
        let pattern = Self::from(Arc::from(text));
        pattern.engine().map_err(String::clone)?;
        Ok(pattern)
    }

    /// Returns the source text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns whether the whole text matches. Returns `None` if the pattern is invalid or takes too many steps.
    pub fn matches(&self, text: &str) -> Option<bool> {
        match self.engine().ok()? {
            Engine::Linear(pattern) => Some(pattern.is_match(text)),
            Engine::Backtracking(program) => program.matches(text),
        }
    }

    fn engine(&self) -> Result<&Engine, &String> {
        let backtracking = || {
            parse::parse(&self.text).and_then(|it| Program::compile(&it)).map(Engine::Backtracking)
        };
        let compile = || match offer::Pattern::new(&self.text) {
            // The linear engine would read a possessive repetition as two.
            Ok(pattern) if ["*+", "++", "?+", "}+"].iter().any(|it| self.text.contains(it)) => {
                Ok(backtracking().unwrap_or(Engine::Linear(pattern)))
            }
            Ok(pattern) => Ok(Engine::Linear(pattern)),
            Err(error @ PatternError::TooLong(_)) => Err(error.to_string()),
            Err(PatternError::Invalid(text, _)) => backtracking()
                .map_err(|cause| PatternError::Invalid(text, cause.into()).to_string()),
        };
        self.engine.get_or_init(compile).as_ref()
    }
}

impl From<Arc<str>> for Pattern {
    fn from(text: Arc<str>) -> Self {
        Self { text, engine: Arc::default() }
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

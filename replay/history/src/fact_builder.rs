//! Builds the facts of the scheduler's events and items.

use std::fmt::Display;

use crate::facts::{Fact, Facts};

#[derive(Default)]
pub(crate) struct Builder(pub(crate) Facts);

impl Builder {
    pub(crate) fn text(mut self, name: &'static str, value: impl Display) -> Self {
        self.0.0.push((name.into(), Fact::Text(value.to_string())));
        self
    }

    pub(crate) fn maybe(self, name: &'static str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.text(name, value),
            None => self,
        }
    }

    pub(crate) fn number(mut self, name: &'static str, value: impl TryInto<i64>) -> Self {
        self.0.0.push((name.into(), Fact::Number(value.try_into().unwrap_or(i64::MAX))));
        self
    }

    pub(crate) fn list(
        mut self,
        name: &'static str,
        values: impl Iterator<Item = impl Display>,
    ) -> Self {
        let values: Vec<_> = values.map(|it| it.to_string()).collect();
        self.0.0.extend((!values.is_empty()).then(|| (name.into(), Fact::List(values))));
        self
    }
}

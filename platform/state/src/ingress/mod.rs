//! Host names and their certificates.

use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::{Facts, Rejection};

/// Host names and their certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {}
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {}
}

pub(crate) fn decide(
    _: &crate::State,
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    match *command {}
}

impl State {
    pub(crate) fn apply(&mut self, _: Time, event: &Event) {
        match *event {}
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match *self {}
    }
}

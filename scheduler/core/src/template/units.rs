//! Numbers that are written with a fraction, and compared exactly.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use statemachine::resources::Scalar;

/// The maximum duration: one year.
pub const SECONDS_MAX: u32 = 31_536_000;
const AMOUNT_MAX: f64 = 1_099_511_627_776.0;

/// An amount of a resource, in thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Amount(pub Scalar);

/// A duration, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Seconds {
    pub ms: u64,
}

/// Returns whether a field is left out of the encoding.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Amount {
    /// Rounds a number, and limits it to the valid range.
    pub fn of(value: f64) -> Self {
        Self(Scalar::from_f64(value.max(0.0)))
    }
}

impl Seconds {
    /// Rounds a number of seconds, and limits it to the valid range.
    pub fn of(seconds: f64) -> Self {
        Self { ms: (seconds.min(SECONDS_MAX.into()) * 1000.0).round() as u64 }
    }
}

fn within(value: f64, maximum: f64) -> Result<f64, String> {
    let is_valid = (0.0..=maximum).contains(&value);
    is_valid.then_some(value).ok_or_else(|| format!("must be a number from 0 to {maximum}"))
}

impl TryFrom<f64> for Amount {
    type Error = String;

    fn try_from(value: f64) -> Result<Self, String> {
        within(value, AMOUNT_MAX).map(Self::of)
    }
}

impl TryFrom<f64> for Seconds {
    type Error = String;

    fn try_from(value: f64) -> Result<Self, String> {
        within(value, SECONDS_MAX.into()).map(Self::of)
    }
}

impl From<Amount> for f64 {
    fn from(amount: Amount) -> Self {
        amount.0.to_f64()
    }
}

impl From<Seconds> for f64 {
    fn from(seconds: Seconds) -> Self {
        seconds.ms as Self / 1000.0
    }
}

impl JsonSchema for Amount {
    fn schema_name() -> Cow<'static, str> {
        "Amount".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "number", "minimum": 0, "maximum": AMOUNT_MAX, "description": "Rounded to thousandths."})
    }
}

impl JsonSchema for Seconds {
    fn schema_name() -> Cow<'static, str> {
        "Seconds".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "number", "minimum": 0, "maximum": SECONDS_MAX, "description": "Rounded to milliseconds."})
    }
}

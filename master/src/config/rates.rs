//! Parses `--rate-limits`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use protocol::json::{self, JsonMessage};
use protocol::v1::{RateLimit, RateLimits as Wire};
use serde_json::Value;

/// A call rate and the capacity of its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    /// The time between two calls.
    pub(crate) interval: Duration,
    /// Maximum number of queued calls. `None` selects the built-in maximum.
    pub(crate) capacity: Option<u64>,
}

/// Rate limits by principal.
#[derive(Clone, Debug, PartialEq)]
pub struct RateLimits {
    /// Principals with a limit of their own. `None` means unlimited.
    pub(crate) named: BTreeMap<String, Option<Rate>>,
    /// The limit that all other principals share.
    pub(crate) others: Option<Rate>,
    text: String,
}

/// An invalid `--rate-limits`.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum RateLimitsError {
    /// The text is not a `RateLimits` message in JSON.
    #[error("cannot parse the rate limits: {0}")]
    Json(String),
    /// One principal has several limits.
    #[error("the rate limits name principal '{0}' twice")]
    Twice(String),
    /// The rate is not positive, or too small.
    #[error("invalid qps {0}: must be positive and allow at least one call in 10 years")]
    Rate(f64),
    /// A limit has a capacity but no rate.
    #[error("capacity requires qps: {0}")]
    Capacity(String),
}

/// The interval of the lowest valid rate.
const INTERVAL_MAX: Duration = Duration::from_hours(87600);

impl FromStr for RateLimits {
    type Err = RateLimitsError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wire: Wire = json::from_slice(text.as_bytes())
            .map_err(|error| RateLimitsError::Json(error.to_string()))?;
        let tree: Value = serde_json::from_str(text).unwrap_or_default();
        check_keys::<Wire>(&tree)?;
        check_keys::<RateLimit>(&tree["limits"])?;
        let mut named = BTreeMap::new();
        for RateLimit { principal, qps, capacity } in &wire.limits {
            let rate = rate(*qps, *capacity, principal)?;
            if named.insert(principal.clone(), rate).is_some() {
                return Err(RateLimitsError::Twice(principal.clone()));
            }
        }
        let (qps, capacity) = (wire.aggregate_default_qps, wire.aggregate_default_capacity);
        let others = rate(qps, capacity, "aggregate_default_capacity")?;
        let text = String::from_utf8_lossy(&json::to_vec(&wire)).into_owned();
        Ok(Self { named, others, text })
    }
}

impl fmt::Display for RateLimits {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

/// Rejects unknown keys, because a misspelled `qps` would remove a limit.
fn check_keys<M: JsonMessage>(value: &Value) -> Result<(), RateLimitsError> {
    let objects = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let mut keys = objects.iter().filter_map(Value::as_object).flat_map(serde_json::Map::keys);
    keys.find(|key| M::index(key).is_none()).map_or(Ok(()), |key| {
        let expected = M::FIELDS.join(", ");
        Err(RateLimitsError::Json(format!("unknown key '{key}'; expected {expected}")))
    })
}

fn rate(
    qps: Option<f64>,
    capacity: Option<u64>,
    of: &str,
) -> Result<Option<Rate>, RateLimitsError> {
    let Some(qps) = qps else {
        return match capacity {
            Some(_) => Err(RateLimitsError::Capacity(of.to_owned())),
            None => Ok(None),
        };
    };
    let interval = Duration::try_from_secs_f64(1.0 / qps).ok();
    let interval = interval.filter(|interval| qps > 0.0 && *interval <= INTERVAL_MAX);
    let interval = interval.ok_or(RateLimitsError::Rate(qps))?.max(Duration::from_nanos(1));
    Ok(Some(Rate { interval, capacity }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_parsed_in_the_mesos_format() {
        let text = r#"{"limits":[{"principal":"foo","qps":50.0,"capacity":10},
            {"principal":"bar","qps":0.5},{"principal":"free"}],
            "aggregate_default_qps":100,"aggregate_default_capacity":1000}"#;
        let limits: RateLimits = text.parse().expect("limits");
        let rate = |ms, capacity| Some(Rate { interval: Duration::from_millis(ms), capacity });
        let named = [("bar", rate(2000, None)), ("foo", rate(20, Some(10))), ("free", None)];
        assert_eq!(limits.named, named.map(|(name, rate)| (name.to_owned(), rate)).into());
        assert_eq!(limits.others, rate(10, Some(1000)));
        assert_eq!(limits.to_string().parse::<RateLimits>(), Ok(limits));
    }

    fn check(text: &str, expected: &str) {
        let error = text.parse::<RateLimits>().expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }

    #[test]
    fn invalid_limits_are_rejected() {
        check("", "cannot parse");
        check("[]", "cannot parse");
        check(r#"{"limits":[{"qps":1}]}"#, "principal");
        check(r#"{"limits":[{"principal":"a"},{"principal":"a","qps":1}]}"#, "'a' twice");
        for qps in ["0", "-1", "1e-300"] {
            check(&format!(r#"{{"aggregate_default_qps":{qps}}}"#), "invalid qps");
        }
        check(r#"{"limits":[{"principal":"a","capacity":1}]}"#, "capacity requires qps: a");
    }
}

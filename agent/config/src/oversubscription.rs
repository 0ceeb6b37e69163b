//! Oversubscription flags.

use std::time::Duration;

use clap::Args;
use clap::builder::{StringValueParser, TypedValueParser};
use protocol::duration_text;
use serde::Serialize;

use crate::listing::{self, listed_as};

/// The name of the built-in estimator and controller that measure CPU use. A module with this name replaces them.
pub const IDLE: &str = "idle";

/// The estimation of revocable resources and the preemption of their users.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct OversubscriptionFlags {
    /// Estimator that determines the revocable resources to offer: `noop`, `fixed`, `idle` (reserved CPUs that are not in use) or a module
    #[arg(long, env = "MESOLITH_RESOURCE_ESTIMATOR", default_value = "noop", value_parser = any_name::<EstimatorKind>())]
    pub resource_estimator: EstimatorKind,

    /// Total revocable resources of the `fixed` estimator, such as `cpus:4;mem:1024`
    #[arg(long, env = "MESOLITH_OVERSUBSCRIBED_RESOURCES", value_name = "RESOURCES")]
    pub oversubscribed_resources: Option<String>,

    /// Interval between resource estimates
    #[arg(
        long,
        env = "MESOLITH_OVERSUBSCRIBED_RESOURCES_INTERVAL",
        default_value = "15secs",
        value_parser = parse_interval
    )]
    pub oversubscribed_resources_interval: Duration,

    /// Controller that decides when to preempt containers with revocable resources: `noop`, `load`, `idle` (when the owners
    /// use the CPUs that the `idle` estimator has lent) or a module
    #[arg(long, env = "MESOLITH_QOS_CONTROLLER", default_value = "noop", value_parser = any_name::<ControllerKind>())]
    pub qos_controller: ControllerKind,

    /// Preempt revocable containers when the 5-minute load average reaches this value
    #[arg(long, env = "MESOLITH_LOAD_THRESHOLD_5MIN", value_name = "LOAD",
          value_parser = parse_threshold)]
    #[serde(serialize_with = "listing::optional_text")]
    pub load_threshold_5min: Option<f64>,

    /// Preempt revocable containers when the 15-minute load average reaches this value
    #[arg(long, env = "MESOLITH_LOAD_THRESHOLD_15MIN", value_name = "LOAD",
          value_parser = parse_threshold)]
    #[serde(serialize_with = "listing::optional_text")]
    pub load_threshold_15min: Option<f64>,

    /// Minimum interval between load checks. Values below one second count as one second
    #[arg(
        long,
        env = "MESOLITH_QOS_CORRECTION_INTERVAL_MIN",
        default_value = "0secs",
        value_parser = duration_text::parse
    )]
    pub qos_correction_interval_min: Duration,
}

/// The resource estimator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EstimatorKind {
    /// Offer no revocable resources.
    Noop,
    /// Offer `--oversubscribed-resources`.
    Fixed,
    /// Offer the reserved CPUs that are not in use.
    Idle,
    /// Call the module with this name.
    Module(String),
}

impl From<&str> for EstimatorKind {
    fn from(name: &str) -> Self {
        match name {
            "noop" => Self::Noop,
            "fixed" => Self::Fixed,
            IDLE => Self::Idle,
            _ => Self::Module(name.to_owned()),
        }
    }
}

impl EstimatorKind {
    /// Returns the value of its flag.
    pub fn name(&self) -> &str {
        match self {
            Self::Noop => "noop",
            Self::Fixed => "fixed",
            Self::Idle => IDLE,
            Self::Module(name) => name,
        }
    }
}

/// The quality-of-service controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerKind {
    /// Never preempt.
    Noop,
    /// Preempt when the load average reaches a threshold.
    Load,
    /// Preempt when the owners use the CPUs that the `idle` estimator has offered.
    Idle,
    /// Call the module with this name.
    Module(String),
}

impl From<&str> for ControllerKind {
    fn from(name: &str) -> Self {
        match name {
            "noop" => Self::Noop,
            "load" => Self::Load,
            IDLE => Self::Idle,
            _ => Self::Module(name.to_owned()),
        }
    }
}

impl ControllerKind {
    /// Returns the value of its flag.
    pub fn name(&self) -> &str {
        match self {
            Self::Noop => "noop",
            Self::Load => "load",
            Self::Idle => IDLE,
            Self::Module(name) => name,
        }
    }
}

listed_as!(EstimatorKind, ControllerKind => |kind| kind.name());

/// Returns a parser that accepts module names, which the parser of a [`clap::ValueEnum`] would reject.
fn any_name<T>() -> impl TypedValueParser<Value = T>
where
    T: for<'a> From<&'a str> + Clone + Send + Sync + 'static,
{
    StringValueParser::new().map(|name| T::from(name.as_str()))
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = duration_text::parse(text).map_err(|error| error.to_string())?;
    if interval < Duration::from_millis(1) {
        return Err("must be at least 1ms".to_owned());
    }
    Ok(interval)
}

fn parse_threshold(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(load) if load >= 0.0 && load.is_finite() => Ok(load),
        _ => Err("expected a load average, such as 7.5".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        flags: OversubscriptionFlags,
    }

    fn parse(text: &str) -> Result<OversubscriptionFlags, String> {
        let arguments = ["agent"].into_iter().chain(text.split_whitespace());
        let command = Command::try_parse_from(arguments).map_err(|error| error.to_string())?;
        Ok(command.flags)
    }

    #[test]
    fn built_in_names_are_enum_values_and_other_names_are_modules() {
        let flags = parse("--resource-estimator idle --qos-controller idle").expect("valid flags");
        assert_eq!(flags.resource_estimator, EstimatorKind::Idle);
        assert_eq!(flags.qos_controller, ControllerKind::Idle);
        let flags = parse("--resource-estimator mine --qos-controller load").expect("valid flags");
        assert_eq!(flags.resource_estimator, EstimatorKind::Module("mine".to_owned()));
        assert_eq!(flags.qos_controller, ControllerKind::Load);
    }

    #[test]
    fn invalid_flags_are_rejected_with_a_reason() {
        for (text, part) in [
            ("--load-threshold-5min=-1", "expected a load average"),
            ("--load-threshold-15min=high", "expected a load average"),
            ("--oversubscribed-resources-interval=0secs", "must be at least 1ms"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}

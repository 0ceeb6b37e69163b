//! Oversubscription flags.

use std::time::Duration;

use clap::Args;
use protocol::duration_text;

/// The estimation of revocable resources and the preemption of their users.
#[derive(Debug, Clone, PartialEq, Args)]
pub struct OversubscriptionFlags {
    /// Estimator that determines the revocable resources to offer: `noop`, `fixed` or a module
    #[arg(long, env = "MESOLITH_RESOURCE_ESTIMATOR", default_value = "noop")]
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

    /// Controller that decides when to preempt containers with revocable resources: `noop`, `load` or a module
    #[arg(long, env = "MESOLITH_QOS_CONTROLLER", default_value = "noop")]
    pub qos_controller: ControllerKind,

    /// Preempt revocable containers when the 5-minute load average reaches this value
    #[arg(long, env = "MESOLITH_LOAD_THRESHOLD_5MIN", value_name = "LOAD",
          value_parser = parse_threshold)]
    pub load_threshold_5min: Option<f64>,

    /// Preempt revocable containers when the 15-minute load average reaches this value
    #[arg(long, env = "MESOLITH_LOAD_THRESHOLD_15MIN", value_name = "LOAD",
          value_parser = parse_threshold)]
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
    /// Call the module with this name.
    Module(String),
}

impl From<&str> for EstimatorKind {
    fn from(name: &str) -> Self {
        match name {
            "noop" => Self::Noop,
            "fixed" => Self::Fixed,
            _ => Self::Module(name.to_owned()),
        }
    }
}

impl EstimatorKind {
    fn name(&self) -> &str {
        match self {
            Self::Noop => "noop",
            Self::Fixed => "fixed",
            Self::Module(name) => name,
        }
    }
}

/// The QoS controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerKind {
    /// Never preempt.
    Noop,
    /// Preempt when the load average reaches a threshold.
    Load,
    /// Call the module with this name.
    Module(String),
}

impl From<&str> for ControllerKind {
    fn from(name: &str) -> Self {
        match name {
            "noop" => Self::Noop,
            "load" => Self::Load,
            _ => Self::Module(name.to_owned()),
        }
    }
}

impl ControllerKind {
    fn name(&self) -> &str {
        match self {
            Self::Noop => "noop",
            Self::Load => "load",
            Self::Module(name) => name,
        }
    }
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

impl OversubscriptionFlags {
    /// The flags as Mesos's `/flags` shows them.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        let mut flags = vec![
            (
                "oversubscribed_resources_interval",
                duration_text::format(self.oversubscribed_resources_interval),
            ),
            ("qos_controller", self.qos_controller.name().to_owned()),
            (
                "qos_correction_interval_min",
                duration_text::format(self.qos_correction_interval_min),
            ),
            ("resource_estimator", self.resource_estimator.name().to_owned()),
        ];
        let optional = [
            ("load_threshold_15min", self.load_threshold_15min.map(|load| load.to_string())),
            ("load_threshold_5min", self.load_threshold_5min.map(|load| load.to_string())),
            ("oversubscribed_resources", self.oversubscribed_resources.clone()),
        ];
        flags.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
        flags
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

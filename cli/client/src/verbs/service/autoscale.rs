//! The flags of `service run` and `service update` that let a service scale itself.

use anyhow::{Context, ensure};
use clap::Args;
use scheduler_core::template::{Amount, Autoscale, Seconds};

use crate::verbs::definitions::{positive_amount, seconds};

#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct AutoscaleFlags {
    /// Adapt the number of instances to the load, within a range such as 2-10; `off` keeps the current number
    #[arg(long, help_heading = "Autoscaling", value_name = "MIN-MAX", value_parser = range)]
    autoscale: Option<Range>,

    /// CPUs that one instance should use. The given targets replace all earlier ones
    #[arg(long, help_heading = "Autoscaling", value_name = "CPUS", value_parser = positive_amount)]
    target_cpus: Option<Amount>,

    /// Requests per second that one instance should receive from the ingress
    #[arg(long, help_heading = "Autoscaling", value_name = "NUMBER", value_parser = positive_amount)]
    target_requests: Option<Amount>,

    /// How long the load must stay low before instances stop [default: 5mins]
    #[arg(long, help_heading = "Autoscaling", value_name = "DURATION", value_parser = seconds)]
    scale_down_after: Option<Seconds>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Range {
    Off,
    Between { min: u32, max: u32 },
}

fn range(text: &str) -> Result<Range, &'static str> {
    match text.split_once('-').and_then(|(min, max)| min.parse().ok().zip(max.parse().ok())) {
        Some((min @ 1.., max)) if min <= max => Ok(Range::Between { min, max }),
        Some(_) => Err("the minimum must be at least 1, and at most the maximum"),
        None if text == "off" => Ok(Range::Off),
        None => Err("expected a range such as 2-10, or off"),
    }
}

impl AutoscaleFlags {
    /// Returns the settings that result from changing `current`.
    pub(super) fn apply(&self, current: Option<Autoscale>) -> anyhow::Result<Option<Autoscale>> {
        let ranged = match self.autoscale {
            None => current,
            Some(Range::Off) => None,
            Some(Range::Between { min, max }) => {
                Some(Autoscale { min, max, ..current.unwrap_or_default() })
            }
        };
        let has_target = self.target_cpus.or(self.target_requests).is_some();
        if ranged.is_none() && !has_target && self.scale_down_after.is_none() {
            return Ok(None);
        }
        let mut settings = ranged.context(
            "--target-cpus, --target-requests and --scale-down-after require --autoscale MIN-MAX",
        )?;
        ensure!(
            has_target || current.is_some(),
            "--autoscale requires --target-cpus or --target-requests"
        );
        if has_target {
            (settings.cpus, settings.requests) = (self.target_cpus, self.target_requests);
        }
        settings.scale_down_after = self.scale_down_after.or(settings.scale_down_after);
        Ok(Some(settings))
    }
}

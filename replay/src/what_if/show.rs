//! Formats a forecast as text.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use super::{Forecast, Measures, Outlook, RoleShare, Waits};

/// The number of services and jobs that the text lists.
const WORKLOADS_MAX: usize = 10;

impl fmt::Display for Outlook {
    /// Writes the forecast, then the services and jobs that wait longest.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.forecast.fmt(f)?;
        let has_waited = |waits: &Waits| waits.waiting > 0 || waits.p90_ms > 0;
        let mut delayed = self
            .workloads
            .iter()
            .filter(|workload| has_waited(&workload.happened) || has_waited(&workload.would_have));
        for workload in delayed.by_ref().take(WORKLOADS_MAX) {
            write!(
                f,
                "\n\n{} {}",
                if workload.name.starts_with('/') { "service" } else { "job" },
                workload.name
            )?;
            let mut line = |what: &str, of: fn(&Waits) -> String| {
                write!(
                    f,
                    "\n  {what:<30}{:>18}{:>18}",
                    of(&workload.happened),
                    of(&workload.would_have)
                )
            };
            line("tasks launched", |waits| {
                format!("{} of {}", waits.launched, waits.launched + waits.waiting)
            })?;
            line("wait time, median", |waits| duration_text(waits.median_ms))?;
            line("wait time, p90", |waits| duration_text(waits.p90_ms))?;
        }
        match delayed.count() {
            0 => Ok(()),
            more => write!(f, "\n\n{more} more services and jobs have waited; --json lists all"),
        }
    }
}

impl fmt::Display for Forecast {
    /// Writes the period, then one line per metric with the recorded and the simulated value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { entries: (first, last), from, to, happened, would_have } = self;
        writeln!(f, "entries {first} to {last}, {from} to {to}")?;
        let mut line = |what: &str, of: &dyn Fn(&Measures) -> String| {
            write!(f, "\n{what:<32}{:>18}{:>18}", of(happened), of(would_have))
        };
        line("", &|it| if std::ptr::eq(it, happened) { "RECORDED" } else { "SIMULATED" }.into())?;
        line("tasks launched", &|it| it.waits.launched.to_string())?;
        line("still waiting at the end", &|it| it.waits.waiting.to_string())?;
        line("wait time, median", &|it| duration_text(it.waits.median_ms))?;
        line("wait time, p90", &|it| duration_text(it.waits.p90_ms))?;
        let shares = happened.shares.iter().chain(&would_have.shares);
        let roles: BTreeSet<&str> = shares.map(|share| share.role.as_str()).collect();
        for role in roles {
            let share =
                |it: &Measures, of: fn(&RoleShare) -> f64| percent(find(it, role).map_or(0.0, of));
            line(&format!("share of {role}, mean"), &|it| share(it, |share| share.mean))?;
            line("  in each quarter, %", &|it| quarters(find(it, role)))?;
            line("  at the end", &|it| share(it, |share| share.end))?;
            let waited = |it: &Measures, of: fn(&RoleShare) -> u64| {
                find(it, role).map_or("-".into(), |share| duration_text(of(share)))
            };
            line("  wait time, median", &|it| waited(it, |share| share.waits.median_ms))?;
            line("  wait time, p90", &|it| waited(it, |share| share.waits.p90_ms))?;
        }
        for used in &happened.usage {
            let mean = |it: &Measures| {
                let used = it.usage.iter().find(|other| other.name == used.name);
                percent(used.map_or(0.0, |used| used.mean))
            };
            line(&format!("{} in use, mean", used.name), &mean)?;
        }
        Ok(())
    }
}

fn find<'a>(measures: &'a Measures, role: &str) -> Option<&'a RoleShare> {
    measures.shares.iter().find(|share| share.role == role)
}

/// Formats the quarterly shares as `75 75 50 0`.
fn quarters(share: Option<&RoleShare>) -> String {
    let quarters = share.into_iter().flat_map(|share| &share.quarters);
    quarters.map(|it| format!("{:.0}", it * 100.0)).collect::<Vec<_>>().join(" ")
}

fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

fn duration_text(ms: u64) -> String {
    humantime::format_duration(Duration::from_millis(ms)).to_string()
}

//! `mesolith replay what-if`: simulates a period with different weights, quotas, flags or agents.

use clap::Args;
use cli_client::say::say;
use cli_client::table;
use master::config::{AllocationFlags, AllocatorModuleFlags, Weights, quantities};
use master::leader::AllocatorSession;
use modules::Modules;
use protocol::role;
use replay::{Amounts, Changes, Journal, Moment, Outlook, Scenario, Time};

use super::source::Source;

/// Maximum count of one `--add-agent`.
const ADDED_MAX: usize = 10_000;

/// Maximum number of faults, and of rejected requests, that are named.
const EXCLUSIONS_MAX: usize = 10;

const EXAMPLES: &str = "\
Replays the recorded services, jobs and frameworks through the real scheduler and allocator, in
simulated time. Queued runs count too, and each task runs as long as it really did. Run it without
changes to see the simulation's error. Master flags are not journaled: pass any allocator flags that
differed from the defaults.

Examples:
  mesolith replay what-if DIR --from 2026-11-20 --copy-agent node1
  mesolith replay what-if DIR --from 2026-11-20T14:00:00Z --to 2026-11-20T15:00:00Z --weight eng=3
  mesolith replay what-if DIR --from 1200 --limit 'batch=cpus:16' --guarantee 'eng=cpus:8;mem:8192'
  mesolith replay what-if DIR --from 1200 --modules modules.json --allocator priority
  mesolith replay what-if DIR --from 1200 --add-agent '4*cpus:8;mem:16384' --without-agent S3";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct WhatIf {
    #[command(flatten)]
    pub(super) source: Source,

    /// Start after this index, or at this UTC time
    #[arg(long, value_name = "MOMENT", value_parser = Moment::beginning)]
    from: Moment,

    /// End at this index or UTC time
    #[arg(long, value_name = "MOMENT", default_value = "now")]
    to: Moment,

    /// Override a role's weight (repeatable)
    #[arg(long, value_name = "ROLE=WEIGHT")]
    weight: Vec<Weights>,

    /// Override a role's quota guarantee; an empty value removes it (repeatable)
    #[arg(long, value_name = "ROLE=QUANTITIES", value_parser = of_role)]
    guarantee: Vec<(String, Amounts)>,

    /// Override a role's quota limit; an empty value removes it (repeatable)
    #[arg(long, value_name = "ROLE=QUANTITIES", value_parser = of_role)]
    limit: Vec<(String, Amounts)>,

    /// Remove an agent, by id or hostname, and reschedule its tasks (repeatable)
    #[arg(long, value_name = "ID")]
    without_agent: Vec<String>,

    /// Add one agent, or COUNT identical agents, with these resources (repeatable)
    #[arg(long, value_name = "[COUNT*]QUANTITIES", value_parser = agents)]
    add_agent: Vec<(usize, Amounts)>,

    /// Add one agent, or COUNT agents, with the resources and attributes of this id or hostname (repeatable)
    #[arg(long, value_name = "[COUNT*]ID", value_parser = counted)]
    copy_agent: Vec<(usize, String)>,

    #[command(flatten)]
    json: table::JsonFlag,

    #[command(flatten)]
    allocation: AllocationFlags,

    #[command(flatten)]
    modules: AllocatorModuleFlags,
}

fn of_role(text: &str) -> Result<(String, Amounts), String> {
    let (role, amounts) = text.split_once('=').ok_or("expected ROLE=QUANTITIES")?;
    role::validate(role).map_err(|error| error.to_string())?;
    Ok((role.to_owned(), quantities(amounts).map_err(|error| error.to_string())?))
}

fn counted(text: &str) -> Result<(usize, String), String> {
    let (count, rest) = text.split_once('*').unwrap_or(("1", text));
    let count = count.trim().parse().ok().filter(|count| (1..=ADDED_MAX).contains(count));
    let count = count.ok_or_else(|| format!("the count must be from 1 to {ADDED_MAX}"))?;
    Ok((count, rest.to_owned()))
}

fn agents(text: &str) -> Result<(usize, Amounts), String> {
    let (count, resources) = counted(text)?;
    Ok((count, quantities(&resources).map_err(|error| error.to_string())?))
}

/// Names the faults, which the simulation applies as they were recorded. It makes its own claims.
fn report_exclusions(journal: &Journal, (first, last): (u64, u64)) -> anyhow::Result<()> {
    let mut periods = history::exclusions::periods(journal, first.saturating_sub(1), last)?;
    periods.retain(|period| period.exclusion.name() != "CLAIMED");
    if periods.is_empty() {
        return Ok(());
    }
    let names = history::names::Names::anywhere(journal)?;
    let time = |at: Option<Time>, or: &str| at.map_or_else(|| or.to_owned(), replay::moment_text);
    for it in periods.iter().take(EXCLUSIONS_MAX) {
        let (from, until) = (time(it.from, "the start"), time(it.until, "the end"));
        let agent = names.agent(it.agent);
        say(&format!("agent {agent} is not offered from {from} to {until}: {}", it.exclusion));
    }
    if periods.len() > EXCLUSIONS_MAX {
        say(&format!("{} more faults apply", periods.len() - EXCLUSIONS_MAX));
    }
    Ok(())
}

impl WhatIf {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let added = self.add_agent.iter();
        let changes = Changes {
            weights: self.weight.iter().flat_map(|weights| weights.0.clone()).collect(),
            guarantees: self.guarantee.clone(),
            limits: self.limit.clone(),
            without_agents: self.without_agent.clone(),
            more_agents: added
                .flat_map(|(count, resources)| vec![resources.clone(); *count])
                .collect(),
        };
        let outlook = self.simulate(journal, changes)?;
        let forecast = &outlook.forecast;
        let (range, begin) = (journal.range(self.from, self.to)?, forecast.entries.0);
        for (first, last) in
            journal.gaps().filter(|(_, last)| range.contains(last) && *last < begin)
        {
            say(&format!("no file holds entries {first} to {last}: starting after them"));
        }
        report_exclusions(journal, forecast.entries)?;
        if outlook.estimated_tasks > 0 {
            say(&format!(
                "{} simulated tasks have no recorded end; they run like others of their job, or to the end",
                outlook.estimated_tasks
            ));
        }
        if outlook.omitted_memory_mb > 0 {
            say(&format!(
                "warning: services on the removed agents used up to {} MB above their reservations; the other agents need that too",
                outlook.omitted_memory_mb
            ));
        }
        for cause in outlook.rejected_requests.iter().take(EXCLUSIONS_MAX) {
            say(&format!("warning: cannot repeat a recorded request: {cause}"));
        }
        Ok(table::print_report(&outlook, self.json.is_set)?)
    }

    fn simulate(&self, journal: &Journal, changes: Changes) -> anyhow::Result<Outlook> {
        let (period, mut scenario) =
            ((self.from, self.to), Scenario::new(changes, self.allocation.settings()));
        scenario.copied_agents.clone_from(&self.copy_agent);
        let Some(name) = self.modules.module() else {
            return Ok(scenario.simulate(journal, period, None)?);
        };
        let modules = Modules::start_one(&self.modules.manifests, "allocator", name)?;
        let mut session = AllocatorSession::select(&modules, name)?;
        Ok(scenario.simulate(
            journal,
            period,
            Some(&mut |state, now| {
                session.propose_all(state, now).map(Into::into).map_err(|error| error.to_string())
            }),
        )?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Option<usize>) {
        assert_eq!(agents(text).ok().map(|(count, _)| count), expected, "{text}");
    }

    #[test]
    fn agents_are_added_one_by_one_or_together() {
        check("cpus:8;mem:64", Some(1));
        check("3*cpus:8", Some(3));
        check("0*cpus:8", None);
        check("x*cpus:8", None);
        check("2*cpus", None);
    }

    #[test]
    fn quota_override_requires_a_valid_role() {
        let (role, amounts) = of_role("eng=cpus:8").expect("a quota");
        assert_eq!((role.as_str(), amounts.len()), ("eng", 1));
        assert!(of_role("eng=").is_ok_and(|(_, amounts)| amounts.is_empty()));
        assert!(of_role("cpus:8").is_err() && of_role("a b=cpus:8").is_err());
    }
}

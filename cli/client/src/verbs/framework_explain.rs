//! `mesolith framework explain`: why a framework does or does not receive offers.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::explanation::{AgentExplanation, Explanation, RoleExplanation};
use serde::Serialize;

use super::{Masters, block_on};
use crate::table::{self, Row};

/// Maximum number of agents listed in one row.
const NAMED_MAX: usize = 3;

const EXAMPLES: &str = "\
Examples:
  mesolith framework explain ID
  mesolith framework explain ID --role eng --needs 'cpus:4;mem:1024'
  mesolith framework explain ID --agent 8c1d…-S3 --json";

/// Explain, per agent, why a framework does or does not receive offers
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FrameworkExplain {
    #[command(flatten)]
    masters: Masters,

    /// Framework id or name
    framework: String,

    /// Only this role
    #[arg(long)]
    role: Option<String>,

    /// Only this agent, by id or hostname
    #[arg(long)]
    agent: Option<String>,

    /// Resources that an offer must contain, such as 'cpus:4;mem:1024'
    #[arg(long, value_name = "QUANTITIES")]
    needs: Option<String>,

    /// Print the full explanation as JSON
    #[arg(long)]
    json: bool,
}

/// The agents that share a verdict.
#[derive(Debug, PartialEq, Serialize)]
struct WhyRow {
    role: String,
    verdict: String,
    agents: usize,
    which: String,
    why: String,
}

impl Row for WhyRow {
    const HEADINGS: &'static [&'static str] = &["ROLE", "VERDICT", "AGENTS", "WHICH", "WHY"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.role.clone(),
            self.verdict.clone(),
            self.agents.to_string(),
            self.which.clone(),
            self.why.clone(),
        ]
    }
}

impl FrameworkExplain {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let id = block_on(leader.framework_id(&self.framework))?;
        let parameters = [
            ("framework_id", Some(&id)),
            ("role", self.role.as_ref()),
            ("agent_id", self.agent.as_ref()),
            ("needs", self.needs.as_ref()),
        ];
        let parameters =
            parameters.into_iter().filter_map(|(name, value)| Some((name, value?.as_str())));
        let parameters: Vec<_> = parameters.collect();
        let explanation =
            block_on(async { Ok(leader.explain(&parameters).await?) }).with_context(|| {
                format!("cannot explain the offers of framework {}", self.framework)
            })?;
        print(&explanation, self.json).context("cannot print the explanation")?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Prints a table, or the whole explanation as one JSON object.
pub fn print(explanation: &Explanation, json: bool) -> io::Result<()> {
    if json { table::print_object(explanation) } else { table::print(&rows(explanation), false) }
}

fn rows(explanation: &Explanation) -> Vec<WhyRow> {
    let of_all = explanation.obstacle.iter().map(|why| for_all("-", "NO_OFFERS", why));
    of_all.chain(explanation.roles.iter().flat_map(rows_of_role)).collect()
}

/// Builds a row that does not depend on any agent.
fn for_all(role: &str, verdict: &str, why: &str) -> WhyRow {
    let (role, verdict, why) = (role.into(), verdict.into(), why.into());
    WhyRow { role, verdict, agents: 0, which: "-".into(), why }
}

fn rows_of_role(role: &RoleExplanation) -> Vec<WhyRow> {
    if let Some(obstacle) = &role.obstacle {
        return vec![for_all(&role.role, "NO_OFFERS", obstacle)];
    }
    if role.agents.is_empty() {
        return vec![for_all(&role.role, "NO_AGENTS", "no agent is registered")];
    }
    let mut by_verdict: BTreeMap<&str, Vec<&AgentExplanation>> = BTreeMap::new();
    for agent in &role.agents {
        by_verdict.entry(&agent.verdict).or_default().push(agent);
    }
    by_verdict.into_iter().map(|(verdict, agents)| row(&role.role, verdict, &agents)).collect()
}

fn row(role: &str, verdict: &str, agents: &[&AgentExplanation]) -> WhyRow {
    let mut hosts: Vec<_> =
        agents.iter().take(NAMED_MAX).map(|agent| agent.hostname.as_str()).collect();
    if agents.len() > NAMED_MAX {
        hosts.push("…");
    }
    let why = agents.first().map_or_default(|agent| agent.message.as_str());
    let differ = agents.iter().any(|agent| agent.message != why);
    WhyRow {
        role: role.into(),
        verdict: verdict.into(),
        agents: agents.len(),
        which: hosts.join(","),
        why: if differ { format!("for example: {why}") } else { why.into() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(host: &str, verdict: &str, message: &str) -> AgentExplanation {
        AgentExplanation {
            agent_id: format!("c-{host}"),
            hostname: host.into(),
            verdict: verdict.into(),
            message: message.into(),
        }
    }

    fn check(obstacle: Option<&str>, agents: Vec<AgentExplanation>, want: &[[&str; 4]]) {
        let obstacle = obstacle.map(Into::into);
        let role = RoleExplanation { role: "a".into(), obstacle, share: None, weight: 1.0, agents };
        let found: Vec<_> = rows_of_role(&role).iter().map(Row::cells).collect();
        let found: Vec<Vec<_>> =
            found.iter().map(|cells| cells.iter().skip(1).map(String::as_str).collect()).collect();
        assert_eq!(found, want);
    }

    #[test]
    fn agents_with_the_same_verdict_share_a_row() {
        let taken = |host: &str, by: &str| agent(host, "TAKEN", by);
        let four = vec![taken("h1", "x"), taken("h2", "x"), taken("h3", "x"), taken("h4", "x")];
        check(None, four, &[["TAKEN", "4", "h1,h2,h3,…", "x"]]);
        let mixed = vec![taken("h1", "x"), taken("h2", "y"), agent("h3", "NEXT", "z")];
        check(None, mixed, &[["NEXT", "1", "h3", "z"], ["TAKEN", "2", "h1,h2", "for example: x"]]);
    }

    #[test]
    fn framework_without_roles_gets_an_explanation() {
        let obstacle = Some("no role".into());
        let explanation = Explanation { framework_id: "f".into(), obstacle, roles: Vec::new() };
        let found: Vec<_> = rows(&explanation).iter().map(Row::cells).collect();
        assert_eq!(found, [["-", "NO_OFFERS", "0", "-", "no role"]]);
    }

    #[test]
    fn role_wide_obstacle_is_one_row() {
        check(Some("away"), Vec::new(), &[["NO_OFFERS", "0", "-", "away"]]);
        check(None, Vec::new(), &[["NO_AGENTS", "0", "-", "no agent is registered"]]);
    }
}

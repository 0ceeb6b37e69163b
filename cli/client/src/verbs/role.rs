//! `mesolith role`: lists roles and sets weights and quotas.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use protocol::v1::master::call::{Type, UpdateQuota, UpdateWeights};
use protocol::v1::master::response::{GetQuota, GetRoles};
use protocol::v1::master::{Call, Response, call};
use protocol::v1::quota::QuotaConfig;
use protocol::v1::{Resource, Role as WireRole, WeightInfo};
use scheduler_admission::text::{Quantities, quantities};
use serde::{Deserialize, Serialize};

use super::{Masters, block_on};
use crate::client::Leader;
use crate::flags::near_miss;
use crate::say::say;
use crate::table::{self, Row, or_dash};

/// The largest page of the query API.
const ROLES_MAX: usize = 10_000;

const EXAMPLES: &str = "\
A guarantee holds resources back for the role; a limit caps its consumption. Both include the role's
descendants.

Examples:
  mesolith role list
  mesolith role set eng --weight 2
  mesolith role set eng --guarantee 'cpus:16;mem:65536' --limit 'cpus:64'
  mesolith role set eng/web --limit 'cpus:8'
  mesolith role set eng --no-quota";

/// List roles and set their weights and quotas
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Role {
    #[command(flatten)]
    masters: Masters,

    /// Print all roles as a JSON array
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List roles
    #[command(visible_alias = "ls")]
    List,
    /// Set a role's weight, guarantees or limits; omitted settings are unchanged
    Set(Set),
}

#[derive(Debug, Args)]
struct Set {
    /// Role name, such as eng or eng/web
    role: String,
    /// Weight relative to sibling roles; an unconfigured role has 1
    #[arg(long)]
    weight: Option<f64>,
    /// Replace the quota guarantees, such as 'cpus:4;mem:1024'; an empty value removes them
    #[arg(long, value_name = "QUANTITIES", value_parser = quantities)]
    guarantee: Option<Quantities>,
    /// Replace the quota limits; an empty value removes them
    #[arg(long, value_name = "QUANTITIES", value_parser = quantities)]
    limit: Option<Quantities>,
    /// Remove all guarantees and limits
    #[arg(long, conflicts_with_all = ["guarantee", "limit"])]
    no_quota: bool,
    /// Allow a limit below current consumption, or guarantees above cluster capacity
    #[arg(long)]
    force: bool,
}

/// Replaces the limits of a role's quota, and keeps its guarantees.
pub(super) async fn set_limits(
    leader: &Leader,
    role: &str,
    limits: Quantities,
) -> anyhow::Result<()> {
    let (role, limit) = (role.to_owned(), Some(limits));
    let set = Set { role, weight: None, guarantee: None, limit, no_quota: false, force: false };
    set.apply(leader).await
}

#[derive(Debug, PartialEq, Serialize)]
struct RoleRow {
    role: String,
    weight: f64,
    frameworks: usize,
    /// Used or offered.
    resources: BTreeMap<String, f64>,
    guarantees: BTreeMap<String, f64>,
    limits: BTreeMap<String, f64>,
    /// The dominant share of `used`, in percent.
    share: Option<f64>,
    /// Without offers and revocable resources.
    used: BTreeMap<String, f64>,
    reserved: BTreeMap<String, f64>,
    /// What counts against the quota.
    consumed: BTreeMap<String, f64>,
}

/// The table of roles that the web UI shows.
#[derive(Default, Deserialize)]
struct RoleTable {
    items: Vec<RoleFigures>,
}

/// What `GET_ROLES` lacks. Amounts have the form `cpus:4;mem:1024`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RoleFigures {
    role: String,
    share: Option<f64>,
    used: Option<String>,
    reserved: Option<String>,
    consumed: Option<String>,
}

impl Row for RoleRow {
    const HEADINGS: &'static [&'static str] = &[
        "ROLE",
        "WEIGHT",
        "FRAMEWORKS",
        "USED OR OFFERED",
        "GUARANTEED",
        "LIMIT",
        "CONSUMED",
        "RESERVED",
        "USED",
        "SHARE",
    ];

    fn cells(&self) -> Vec<String> {
        vec![
            self.role.clone(),
            self.weight.to_string(),
            self.frameworks.to_string(),
            shown(&self.resources),
            shown(&self.guarantees),
            shown(&self.limits),
            shown(&self.consumed),
            shown(&self.reserved),
            shown(&self.used),
            self.share.map_or_else(|| "-".into(), |share| format!("{share:.1}%")),
        ]
    }
}

fn shown(amounts: &BTreeMap<String, f64>) -> String {
    let parts: Vec<_> = amounts.iter().map(|(name, amount)| format!("{name}:{amount}")).collect();
    or_dash(&parts.join(";"))
}

impl Role {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let rows = match &self.verb {
            Verb::List => block_on(list(&leader)).context("cannot list roles")?,
            Verb::Set(set) => block_on(async {
                set.apply(&leader).await?;
                list(&leader).await
            })
            .with_context(|| format!("cannot update role {}", set.role))?,
        };
        table::print(&rows, self.json).context("cannot print roles")?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn list(leader: &Leader) -> anyhow::Result<Vec<RoleRow>> {
    let roles = leader.operate(Type::GetRoles).await?.get_roles.unwrap_or_default();
    let quotas = leader.operate(Type::GetQuota).await?.get_quota.unwrap_or_default();
    let figures = leader.query::<RoleTable>("roles", &[("limit", ROLES_MAX.to_string())]).await;
    let figures = figures.unwrap_or_else(|error| {
        say(&format!("warning: cannot read the shares: {error:#}"));
        RoleTable::default()
    });
    Ok(rows(roles, &quotas, &figures.items))
}

fn rows(roles: GetRoles, quotas: &GetQuota, figures: &[RoleFigures]) -> Vec<RoleRow> {
    let figures: BTreeMap<_, _> = figures.iter().map(|it| (it.role.as_str(), it)).collect();
    let unknown = RoleFigures::default();
    let row = |role: WireRole| {
        let own = figures.get(role.name.as_str()).copied().unwrap_or(&unknown);
        let quota = quotas.status.configs.iter().find(|quota| quota.role == role.name);
        let amounts = |of: fn(&QuotaConfig) -> &Quantities| {
            let amounts = quota.into_iter().flat_map(of);
            amounts.map(|(name, amount)| (name.clone(), amount.value)).collect()
        };
        RoleRow {
            weight: role.weight,
            frameworks: role.frameworks.len(),
            resources: sum(&role.resources),
            guarantees: amounts(|quota| &quota.guarantees),
            limits: amounts(|quota| &quota.limits),
            share: own.share,
            used: parsed(own.used.as_deref()),
            reserved: parsed(own.reserved.as_deref()),
            consumed: parsed(own.consumed.as_deref()),
            role: role.name,
        }
    };
    roles.roles.into_iter().map(row).collect()
}

fn parsed(text: Option<&str>) -> BTreeMap<String, f64> {
    let amounts = quantities(text.unwrap_or_default()).unwrap_or_default();
    amounts.into_iter().map(|(name, amount)| (name, amount.value)).collect()
}

/// Sums scalars by name, rounded to three decimals.
fn sum(resources: &[Resource]) -> BTreeMap<String, f64> {
    let mut sum: BTreeMap<String, f64> = BTreeMap::new();
    for resource in resources {
        if let Some(scalar) = &resource.scalar {
            let suffix = if resource.revocable.is_some() { "_revocable" } else { "" };
            let held = sum.entry(format!("{}{suffix}", resource.name)).or_default();
            *held = ((*held + scalar.value) * 1000.0).round() / 1000.0;
        }
    }
    sum
}

impl Set {
    /// Warns about resources that no agent has, because a misspelled limit limits nothing.
    async fn warn_about_names(&self, leader: &Leader) {
        let names = self.guarantee.iter().chain(&self.limit).flat_map(BTreeMap::keys);
        let mut names: BTreeSet<_> = names.map(String::as_str).collect();
        names.retain(|name| !matches!(*name, "cpus" | "mem" | "disk" | "gpus"));
        if names.is_empty() {
            return;
        }
        let Ok(response) = leader.operate(Type::GetAgents).await else { return };
        for agent in response.get_agents.unwrap_or_default().agents {
            names.retain(|name| agent.total_resources.iter().all(|it| it.name != *name));
        }
        for name in names {
            let tip = near_miss::resource(name).map_or_default(|tip| format!(": {tip}"));
            say(&format!("warning: no agent has '{name}'{tip}"));
        }
    }

    async fn apply(&self, leader: &Leader) -> anyhow::Result<()> {
        let changes_quota = self.no_quota || self.guarantee.is_some() || self.limit.is_some();
        if self.weight.is_none() && !changes_quota {
            bail!("nothing to change: pass --weight, --guarantee, --limit or --no-quota");
        }
        if changes_quota {
            self.warn_about_names(leader).await;
            let next = |current: Response| self.quota(&current.get_quota.unwrap_or_default());
            leader.replace(Type::GetQuota, next).await?;
        }
        if let Some(weight) = self.weight {
            let weight_infos = vec![WeightInfo { weight, role: Some(self.role.clone()) }];
            leader
                .change(&Call {
                    r#type: Some(call::Type::UpdateWeights.into()),
                    update_weights: Some(UpdateWeights { weight_infos }),
                    ..Call::default()
                })
                .await?;
        }
        Ok(())
    }

    /// Builds the call. The API replaces a quota as a whole, so omitted parts are copied from the current one.
    fn quota(&self, known: &GetQuota) -> Call {
        let mut config = QuotaConfig { role: self.role.clone(), ..QuotaConfig::default() };
        if !self.no_quota {
            let before = known.status.configs.iter().find(|quota| quota.role == self.role);
            let before = before.cloned().unwrap_or_default();
            config.guarantees = self.guarantee.clone().unwrap_or(before.guarantees);
            config.limits = self.limit.clone().unwrap_or(before.limits);
        }
        Call {
            r#type: Some(call::Type::UpdateQuota.into()),
            update_quota: Some(UpdateQuota {
                force: Some(self.force),
                quota_configs: vec![config],
            }),
            ..Call::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1::quota::QuotaStatus;

    use super::*;

    fn set(guarantee: Option<&str>, limit: Option<&str>, no_quota: bool) -> Set {
        let read = |text: Option<&str>| text.map(|text| quantities(text).expect("quantities"));
        Set {
            role: "a".into(),
            weight: None,
            guarantee: read(guarantee),
            limit: read(limit),
            no_quota,
            force: false,
        }
    }

    /// Checks the quota sent for a role with a guarantee of one CPU and a limit of two.
    fn check(set: &Set, guarantees: &str, limits: &str) {
        let known = QuotaConfig {
            role: "a".into(),
            guarantees: quantities("cpus:1").expect("quantities"),
            limits: quantities("cpus:2").expect("quantities"),
        };
        let status = QuotaStatus { configs: vec![known], ..QuotaStatus::default() };
        let config = set.quota(&GetQuota { status }).update_quota.expect("a quota");
        let config = &config.quota_configs[0];
        assert_eq!(config.guarantees, quantities(guarantees).expect("quantities"), "{set:?}");
        assert_eq!(config.limits, quantities(limits).expect("quantities"), "{set:?}");
    }

    #[test]
    fn omitted_settings_are_unchanged() {
        check(&set(Some("cpus:3; mem:64"), None, false), "cpus:3;mem:64", "cpus:2");
        check(&set(None, Some(""), false), "cpus:1", "");
        check(&set(None, None, true), "", "");
    }

    #[test]
    fn malformed_quantities_are_rejected() {
        assert!(quantities("cpus").is_err());
        assert!(quantities("cpus:x").is_err());
        assert_eq!(quantities(" ; ").expect("nothing"), Quantities::new());
    }
}

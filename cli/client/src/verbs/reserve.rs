//! `mesolith reserve`, `unreserve` and `reservations`: manage dynamic reservations.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::master::Call;
use protocol::v1::master::call::{ReserveResources, Type, UnreserveResources};
use protocol::v1::resource::{ReservationInfo, reservation_info};
use protocol::v1::{Label, Labels, Resource};
use serde::Serialize;

use super::outcome::Waiting;
use super::{Listing, Masters, block_on, holdings, resolve_agents};
use crate::client::{self, Leader};
use crate::table::{self, Row, or_dash};

const RESERVE_EXAMPLES: &str = "\
Outstanding offers are rescinded if necessary. Resources in use cannot be reserved.

Examples:
  mesolith reserve AGENT 'cpus:2;mem:4096' --role eng
  mesolith reserve AGENT 'disk:1024' --role eng/db --label team=db --wait
  mesolith reserve AGENT 'cpus:1' --role eng/web --of eng   # refine a reservation of eng";

const UNRESERVE_EXAMPLES: &str = "\
Examples:
  mesolith unreserve AGENT 'cpus:2;mem:4096' --role eng";

/// Reserve an agent's resources for a role
#[derive(Debug, Args)]
#[command(after_help = RESERVE_EXAMPLES)]
pub(crate) struct Reserve {
    #[command(flatten)]
    target: Target,

    /// Add a label to the reservation (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    labels: Vec<Label>,

    /// Refine an existing reservation of this ancestor role
    #[arg(long, value_name = "ROLE")]
    of: Option<String>,
}

/// Release a dynamic reservation
#[derive(Debug, Args)]
#[command(after_help = UNRESERVE_EXAMPLES)]
pub(crate) struct Unreserve {
    #[command(flatten)]
    target: Target,
}

/// List reservations by agent
#[derive(Debug, Args)]
pub(crate) struct Reservations {
    #[command(flatten)]
    listing: Listing,

    /// Only this agent
    #[arg(value_name = "AGENT")]
    agent_id: Option<String>,
}

/// The resources, agent and role of a reservation change.
#[derive(Debug, Args)]
struct Target {
    #[command(flatten)]
    masters: Masters,

    /// Agent id from `mesolith agent list`, or its suffix, such as S0
    #[arg(value_name = "AGENT")]
    agent_id: String,

    /// Resources, such as cpus:2;mem:4096;ports:[8000-8010]
    #[arg(value_parser = resources)]
    resources: Parsed,

    /// Role of the reservation
    #[arg(long)]
    role: String,

    #[command(flatten)]
    waiting: Waiting,

    /// Print the agent's reservations as a JSON array
    #[arg(long)]
    json: bool,
}

/// Resources from the command line.
#[derive(Clone, Debug)]
struct Parsed(Vec<Resource>);

fn resources(text: &str) -> Result<Parsed, String> {
    let resources = protocol::resource::parse(text, "*").map_err(|error| error.to_string())?;
    if resources.is_empty() {
        return Err("no resources".to_owned());
    }
    Ok(Parsed(resources))
}

fn label(text: &str) -> Result<Label, String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("'{text}' is not of the form key=value"));
    }
    Ok(Label { key: key.to_owned(), value: Some(value.to_owned()) })
}

#[derive(Debug, PartialEq, Serialize)]
struct ReservationRow {
    agent_id: String,
    role: String,
    /// `STATIC` for a reservation in the agent's flags, otherwise `DYNAMIC`.
    r#type: String,
    principal: String,
    labels: Vec<String>,
    resources: String,
}

impl Row for ReservationRow {
    const HEADINGS: &'static [&'static str] =
        &["AGENT", "ROLE", "TYPE", "PRINCIPAL", "LABELS", "RESOURCES"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.agent_id.clone(),
            self.role.clone(),
            self.r#type.clone(),
            or_dash(&self.principal),
            or_dash(&self.labels.join(",")),
            self.resources.clone(),
        ]
    }
}

impl Reserve {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let leader = self.target.leader()?;
        let context = || format!("cannot reserve resources on agent {}", self.target.agent_id);
        self.target.change(&leader, self.call(&leader)).with_context(context)
    }

    async fn call(&self, leader: &Leader) -> anyhow::Result<Call> {
        let wanted = &self.target.resources.0;
        let free = match &self.of {
            None => wanted.clone(),
            Some(of) => {
                let held = holdings::of_agent(leader, &self.target.agent_id).await?;
                holdings::reserved_for(&held, of, wanted)?
            }
        };
        let reserve = ReserveResources {
            agent_id: self.target.agent_id.as_str().into(),
            resources: free.into_iter().map(|it| self.with_reservation(it)).collect(),
            ..ReserveResources::default()
        };
        let r#type = Some(Type::ReserveResources.into());
        Ok(Call { r#type, reserve_resources: Some(reserve), ..Call::default() })
    }

    /// Pushes a reservation for the role onto a resource.
    #[allow(
        deprecated,
        reason = "masters also set the legacy fields, which cannot express a refinement"
    )]
    fn with_reservation(&self, mut resource: Resource) -> Resource {
        let labels = Labels { labels: self.labels.clone() };
        (resource.role, resource.reservation) = (None, None);
        resource.reservations.push(ReservationInfo {
            r#type: Some(reservation_info::Type::Dynamic as i32),
            role: Some(self.target.role.clone()),
            principal: client::principal(),
            labels: Some(labels).filter(|it| !it.labels.is_empty()),
        });
        resource
    }
}

impl Unreserve {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let leader = self.target.leader()?;
        let target = &self.target;
        let context = || format!("cannot unreserve resources on agent {}", target.agent_id);
        let call = async {
            let held = holdings::of_agent(&leader, &target.agent_id).await?;
            let unreserve = UnreserveResources {
                agent_id: target.agent_id.as_str().into(),
                resources: holdings::reserved_for(&held, &target.role, &target.resources.0)?,
            };
            let r#type = Some(Type::UnreserveResources.into());
            Ok(Call { r#type, unreserve_resources: Some(unreserve), ..Call::default() })
        };
        target.change(&leader, call).with_context(context)
    }
}

impl Target {
    fn leader(&mut self) -> anyhow::Result<Leader> {
        resolve_agents(self.masters.leader(), [&mut self.agent_id])
    }

    /// Sends a call and prints the agent's resulting reservations.
    fn change(
        &self,
        leader: &Leader,
        call: impl Future<Output = anyhow::Result<Call>>,
    ) -> anyhow::Result<ExitCode> {
        let rows = block_on(async {
            self.waiting.apply(leader, &call.await?).await?;
            let held = holdings::of_agent(leader, &self.agent_id).await?;
            Ok(rows(&self.agent_id, &held))
        })?;
        table::print(&rows, self.json).context("cannot print reservations")?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Reservations {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let leader = resolve_agents(self.listing.leader(), &mut self.agent_id)?;
        let agents = block_on(async {
            match &self.agent_id {
                None => holdings::of_agents(&leader).await,
                Some(id) => Ok([(id.clone(), holdings::of_agent(&leader, id).await?)].into()),
            }
        })
        .context("cannot list reservations")?;
        let rows: Vec<_> = agents.iter().flat_map(|(id, held)| rows(id, held)).collect();
        table::print(&rows, self.listing.json.is_set).context("cannot print reservations")?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Lists an agent's reservations, one row per distinct `ReservationInfo`.
fn rows(agent_id: &str, held: &[Resource]) -> Vec<ReservationRow> {
    let mut groups: Vec<(&ReservationInfo, Vec<&Resource>)> = Vec::new();
    for resource in held {
        let Some(reservation) = holdings::reservation(resource) else { continue };
        match groups.iter_mut().find(|(info, _)| *info == reservation) {
            Some((_, resources)) => resources.push(resource),
            None => groups.push((reservation, vec![resource])),
        }
    }
    let row = |(info, resources): (&ReservationInfo, Vec<&Resource>)| ReservationRow {
        agent_id: agent_id.to_owned(),
        role: info.role().to_owned(),
        r#type: info.r#type().as_str_name().to_owned(),
        principal: info.principal().to_owned(),
        labels: info.labels.iter().flat_map(|it| &it.labels).map(label_text).collect(),
        resources: holdings::shown(resources),
    };
    groups.into_iter().map(row).collect()
}

fn label_text(label: &Label) -> String {
    label.value.as_ref().map_or_else(|| label.key.clone(), |value| format!("{}={value}", label.key))
}

#[cfg(test)]
mod tests {
    use super::super::holdings::tests::reserved;
    use super::*;

    #[test]
    fn reservations_are_grouped_by_principal() {
        let mut held = reserved("cpus:1;mem:64", "a", "p");
        held.extend(reserved("cpus:2", "a", "q"));
        held.extend(resources("cpus:8").expect("resources").0);
        let shown: Vec<_> = rows("S0", &held).iter().map(|row| row.cells().join(" ")).collect();
        let expected = ["S0 a DYNAMIC p - cpus:1;mem:64", "S0 a DYNAMIC q - cpus:2"];
        assert_eq!(shown, expected);
    }

    #[test]
    fn resources_and_labels_are_validated() {
        assert!(resources("").is_err());
        assert!(resources("cpus").is_err());
        assert_eq!(label_text(&label("a=b=c").expect("a label")), "a=b=c");
        assert_eq!(label("a").expect("a label").value.as_deref(), Some(""));
        assert!(label("=b").is_err());
    }
}

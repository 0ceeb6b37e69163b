//! `mesolith network references`: finds the definitions that name a service of another project.

use std::collections::{BTreeMap, BTreeSet};

use network::model::{Boundary, Workload};
use network::names::full_name;
use scheduler_core::template::{ClusterNetwork, Template};
use serde::Serialize;
use serde_json::{Value, json};

use crate::client::{Leader, ServiceError};
use crate::table::Row;

/// A service or job whose definition names a service of another group.
#[derive(Debug, Serialize)]
pub(super) struct Reference {
    from: String,
    to: String,
    /// The segments of the target.
    networks: Vec<String>,
    /// Whether all of those are internal.
    internal: bool,
    /// Whether the policy allows the connection now.
    allowed: bool,
}

impl Row for Reference {
    const HEADINGS: &'static [&'static str] = &["FROM", "TO", "NETWORKS", "POLICY"];

    fn cells(&self) -> Vec<String> {
        let networks =
            if self.networks.is_empty() { "default".into() } else { self.networks.join(",") };
        let networks = format!("{networks}{}", if self.internal { " (internal)" } else { "" });
        vec![
            self.from.clone(),
            self.to.clone(),
            networks,
            if self.allowed { "allowed" } else { "REJECTED" }.into(),
        ]
    }
}

/// Returns the path of a service's id, or of a job's name.
fn path_of(workload: &str) -> String {
    if workload.starts_with('/') {
        workload.into()
    } else {
        format!("/{}", workload.replace('.', "/"))
    }
}

fn group_of(workload: &str) -> String {
    path_of(workload).rsplit_once('/').map_or("", |(group, _)| group).into()
}

/// Collects everything in the texts of a value that can be a host name.
fn collect_words(value: &Value, words: &mut BTreeSet<String>) {
    match value {
        Value::String(text) => {
            let all = text.split(|character: char| {
                !character.is_ascii_alphanumeric() && !"-_.".contains(character)
            });
            words.extend(all.map(|word| word.trim_matches('.').to_ascii_lowercase()));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_words(item, words)),
        Value::Object(fields) => fields.values().for_each(|field| collect_words(field, words)),
        _ => {}
    }
}

/// Reads the visible definitions that are on the cluster network.
async fn templates(leader: &Leader) -> anyhow::Result<BTreeMap<String, Template>> {
    let mut all = BTreeMap::new();
    for service in leader.call(routes::SERVICES).await?.services {
        match leader.call(routes::SERVICE.at(&service.id)).await {
            Err(error) if ServiceError::is_not_found(&error) => {}
            found => all.extend([(service.id, found?.template)]),
        }
    }
    for job in leader.call(routes::JOBS).await?.jobs {
        all.extend(
            super::job::find_if_any(leader, &job.name)
                .await?
                .map(|found| (job.name, found.template)),
        );
    }
    all.retain(|_, template| template.network.cluster().is_some());
    Ok(all)
}

/// Lists the references in variables, commands and health checks, each with the verdict of the masters.
pub(super) async fn list(leader: &Leader) -> anyhow::Result<Vec<Reference>> {
    find(leader, &templates(leader).await?).await
}

/// Describes the allowed references that these settings of their targets would reject.
pub(super) async fn rejected_by(
    leader: &Leader,
    closed: &BTreeMap<String, ClusterNetwork>,
) -> anyhow::Result<Vec<String>> {
    let workload = |id: &str, network: &ClusterNetwork| Workload {
        path: path_of(id),
        segments: network.segments.clone(),
        shared: network.shared.clone(),
        allow: network.allow.clone(),
        boundary: network.private.then_some(Boundary::Private),
        ..Workload::default()
    };
    let templates = templates(leader).await?;
    let describe = |Reference { from, to, allowed, .. }: Reference| {
        let (client, target) = (templates.get(&from)?.network.cluster()?, closed.get(&to)?);
        let verdict = network::policy::check(&workload(&from, client), &workload(&to, target));
        (allowed && verdict.is_err()).then(|| format!("{} uses {to}", path_of(&from)))
    };
    Ok(find(leader, &templates).await?.into_iter().filter_map(describe).collect())
}

async fn find(
    leader: &Leader,
    templates: &BTreeMap<String, Template>,
) -> anyhow::Result<Vec<Reference>> {
    let (mut targets, mut found) = (BTreeMap::<String, (&str, &ClusterNetwork)>::new(), Vec::new());
    for (id, template) in templates.iter().filter(|(id, _)| id.starts_with('/')) {
        let Some(network) = template.network.cluster() else { continue };
        let aliases = network
            .aliases
            .iter()
            .map(|alias| format!("{}/{}", group_of(id), alias.to_ascii_lowercase()));
        targets.extend(
            aliases.chain([id.clone()]).map(|path| (full_name(&path), (id.as_str(), network))),
        );
    }
    for (from, template) in templates {
        let (group, mut words) = (group_of(from), BTreeSet::new());
        for container in &template.containers {
            collect_words(
                &json!([container.environment, container.command, container.health_checks]),
                &mut words,
            );
        }
        // A short name is that of the nearest group that has it.
        let parents: Vec<&str> = [&*group]
            .into_iter()
            .chain(group.rmatch_indices('/').map(|(end, _)| &group[..end]))
            .collect();
        let resolve = |word: &String| {
            let short = || {
                parents
                    .iter()
                    .find_map(|parent| targets.get(&full_name(&format!("{parent}/{word}"))))
            };
            word.split_once('.')
                .map_or_else(short, |(_, rest)| targets.get(word).or(targets.get(rest)))
                .copied()
        };
        let named: BTreeMap<_, _> =
            words.iter().filter_map(resolve).filter(|(to, _)| group_of(to) != group).collect();
        for (to, network) in named {
            let steps = leader
                .call(routes::EXPLAIN_CONNECTION.query("from", from).query("to", &to))
                .await?
                .steps;
            let allowed = steps.iter().any(|step| step.subject == "policy" && step.ok);
            found.push(Reference {
                from: from.clone(),
                to: to.into(),
                networks: network.segments.clone(),
                internal: network.internal,
                allowed,
            });
        }
    }
    Ok(found)
}

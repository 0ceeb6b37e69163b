//! Finds the definitions that name a service of another group, and the clients that closing a project would reject.

use std::collections::{BTreeMap, BTreeSet};

use network::model::{Boundary, Workload};
use network::names::full_name;
use network::policy;
use scheduler_core::template::{ClusterNetwork, Template};
use serde_json::{Value, json};

use crate::context::Context;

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

/// Lists each client with the service that its variables, commands or health checks name. Both are on the cluster network.
pub fn find<'a>(templates: &BTreeMap<&'a str, &Template>) -> Vec<(&'a str, &'a str)> {
    let (mut targets, mut found) = (BTreeMap::<String, &str>::new(), Vec::new());
    for (id, template) in templates.iter().filter(|(id, _)| id.starts_with('/')) {
        let Some(network) = template.network.cluster() else { continue };
        let aliases = network.aliases.iter();
        let aliases =
            aliases.map(|alias| format!("{}/{}", group_of(id), alias.to_ascii_lowercase()));
        targets.extend(aliases.chain([(*id).to_owned()]).map(|path| (full_name(&path), *id)));
    }
    for (from, template) in templates.iter().filter(|(_, it)| it.network.cluster().is_some()) {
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
        let named: BTreeSet<&str> =
            words.iter().filter_map(resolve).filter(|to| group_of(to) != group).collect();
        found.extend(named.into_iter().map(|to| (*from, to)));
    }
    found
}

/// Describes the visible references that the policy allows now, and that these settings of their targets would reject.
pub fn rejected_by(context: Context<'_>, closed: &BTreeMap<String, ClusterNetwork>) -> Vec<String> {
    let state = context.state;
    let services =
        state.services.values().filter(|it| !it.is_removed && context.may_view_service(it));
    let services = services.map(|it| (it.id.as_str(), &*it.current.spec.template));
    let jobs = state.jobs.values().filter(|it| !it.is_removed && context.may_view_job(it));
    let templates: BTreeMap<&str, &Template> =
        services.chain(jobs.map(|it| (&*it.name, &*it.spec.task.template))).collect();
    let workload = |id: &str, network: &ClusterNetwork| {
        let (path, isolated) = (path_of(id), state.platform.is_isolated(&group_of(id)));
        Workload {
            namespace: state.platform.namespaces.namespace_of(&path).map(ToString::to_string),
            path,
            segments: network.segments.clone(),
            shared: network.shared.clone(),
            allow: network.allow.clone(),
            boundary: isolated
                .then_some(Boundary::Isolated)
                .or(network.private.then_some(Boundary::Private)),
            ..Workload::default()
        }
    };
    let describe = |(from, to): (&str, &str)| {
        let client = workload(from, templates.get(from)?.network.cluster()?);
        let allows = |target| policy::check(&client, &workload(to, target)).is_ok();
        (allows(templates.get(to)?.network.cluster()?) && !allows(closed.get(to)?))
            .then(|| format!("{} uses {to}", client.path))
    };
    find(&templates).into_iter().filter_map(describe).collect()
}

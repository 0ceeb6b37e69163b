//! The rules and limits for changes that only the membership in a namespace permits.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::namespaces::{prefix_of, prefix_of_job};
use scheduler_core::State;
use scheduler_core::model::{JobName, Path, Spec};
use scheduler_core::services::Change;

use crate::confinement::{Review, is_free_port};
use crate::context::Context;

/// The maximum number of each kind of object that members give a namespace.
const OBJECTS_MAX: usize = 1000;

/// Returns why a member may not start tasks of a definition. It may keep a priority that an administrator has set.
pub(crate) fn check_definition(
    context: Context<'_>,
    namespace: &str,
    spec: &Spec,
    current: Option<&Spec>,
) -> Result<(), String> {
    // An earlier version can have a directory or a port that is no longer granted.
    let review = if spec.is_confined { Review::of_grants } else { Review::of };
    let review = review(context, namespace, &spec.template);
    let causes: Vec<&str> =
        review.refusals().iter().map(|refusal| refusal.message.as_str()).collect();
    if !causes.is_empty() {
        return Err(causes.join("; "));
    } else if !spec.is_confined {
        return Err(
            "it was defined before the namespace existed or allowed its settings; apply its definition again".into()
        );
    }
    if spec.priority > current.map_or(0, |it| it.priority.max(0)) {
        return Err("its priority is above 0".into());
    }
    let known = current.map_or(&[][..], |it| &it.dependencies);
    check_dependencies(namespace, &spec.dependencies, known)
}

/// Rejects a dependency outside the namespace, unless it is among the `known` ones.
pub(crate) fn check_dependencies(
    namespace: &str,
    dependencies: &[Path],
    known: &[Path],
) -> Result<(), String> {
    let is_foreign = |it: &Path| prefix_of(it.as_str()) != namespace && !known.contains(it);
    if dependencies.iter().any(is_foreign) {
        return Err("it depends on a service or group outside the namespace".into());
    }
    Ok(())
}

/// Checks the numbers of services, groups, ports and routes that a namespace has after a change.
pub(crate) fn check_services(state: &State, root: &Path, change: &Change) -> Result<(), String> {
    let is_own = |id: &Path| prefix_of(id.as_str()) == prefix_of(root.as_str());
    let mut specs: BTreeMap<&Path, &Spec> =
        state.services_in(root).map(|it| (&it.id, &*it.current.spec)).collect();
    let mut groups: BTreeSet<Path> = state.groups_in(root).map(|(id, _)| id.clone()).collect();
    let ports = |specs: &BTreeMap<&Path, &Spec>| -> BTreeSet<u16> {
        specs.values().flat_map(|it| it.service_ports.iter().copied()).collect()
    };
    let (services_before, groups_before, ports_before) = (specs.len(), groups.len(), ports(&specs));
    let exposed = |specs: &BTreeMap<&Path, &Spec>| -> usize {
        let published =
            |it: &Spec| it.template.network.cluster().map_or(0, |it| it.published.len());
        specs.values().map(|it| published(it) + it.template.routes.len()).sum()
    };
    let exposed_before = exposed(&specs);
    let defined = change.services.iter().filter(|it| is_own(&it.id));
    specs.extend(defined.clone().map(|it| (&it.id, &*it.spec)));
    let named = change.groups.iter().map(|(id, _)| id.clone()).filter(|it| is_own(it));
    let innermost = named.chain(defined.filter_map(|it| it.id.parent()));
    let implied = innermost.flat_map(|it| it.ancestors().chain([it]));
    groups.extend(implied.filter(|it| it.segments().count() > 1));
    let ports_after = ports(&specs);
    check_count("services", services_before, specs.len())?;
    check_count("groups", groups_before, groups.len())?;
    check_count("service ports", ports_before.len(), ports_after.len())?;
    check_count("published ports and routes", exposed_before, exposed(&specs))?;
    let is_taken = |it: &&u16| !is_free_port(**it) || state.service_ports.contains_key(*it);
    ports_after.difference(&ports_before).find(is_taken).map_or(Ok(()), |port| {
        Err(format!("service port {port} is in use or reserved; use 0 for a free one"))
    })
}

/// Checks the number of jobs that a namespace has once these are defined.
pub(crate) fn check_jobs<'a>(
    state: &State,
    namespace: &str,
    defined: impl Iterator<Item = &'a JobName>,
) -> Result<(), String> {
    let is_own = |name: &&JobName| prefix_of_job(name) == Some(namespace);
    let from = state.jobs.range(JobName::from(format!("{namespace}."))..);
    let before = from.map(|(name, _)| name).take_while(is_own).count();
    let added = defined.filter(|it| is_own(it) && !state.jobs.contains_key(*it)).count();
    check_count("jobs", before, before + added)
}

fn check_count(what: &str, before: usize, after: usize) -> Result<(), String> {
    if after > before.max(OBJECTS_MAX) {
        return Err(format!("the namespace would have more than {OBJECTS_MAX} {what}"));
    }
    Ok(())
}

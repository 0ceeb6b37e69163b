//! Fetches agents' resources and selects the reservations that a command refers to.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use protocol::v1::Resource;
use protocol::v1::master::call::Type;
use protocol::v1::master::response::GetAgents;
use protocol::v1::resource::ReservationInfo;
use protocol::v1::resource::reservation_info;
use protocol::v1::value::{self, Scalar};

use crate::client::Leader;

/// Returns the total resources of each registered agent, by id.
pub(super) async fn of_agents(leader: &Leader) -> anyhow::Result<BTreeMap<String, Vec<Resource>>> {
    Ok(by_id(leader.operate(Type::GetAgents).await?.get_agents.unwrap_or_default()))
}

/// Includes the agents that have not yet reregistered with a new leader.
fn by_id(agents: GetAgents) -> BTreeMap<String, Vec<Resource>> {
    let registered = agents.agents.into_iter().map(|it| (it.agent_info.id, it.total_resources));
    let awaited = agents.recovered_agents.into_iter().map(|it| (it.id, it.resources));
    registered.chain(awaited).filter_map(|(id, held)| Some((id?.value, held))).collect()
}

/// Returns the total resources of one agent.
pub(super) async fn of_agent(leader: &Leader, id: &str) -> anyhow::Result<Vec<Resource>> {
    let held = of_agents(leader).await?.remove(id);
    held.with_context(|| format!("no registered agent has the id '{id}'"))
}

/// Returns the most refined reservation, if any.
pub fn reservation(resource: &Resource) -> Option<&ReservationInfo> {
    resource.reservations.last()
}

/// Returns whether a resource is dynamically reserved for this role and is not a volume.
fn is_reserved(resource: &Resource, role: &str) -> bool {
    let is_volume = resource.disk.as_ref().is_some_and(|disk| disk.persistence.is_some());
    reservation(resource).is_some_and(|it| {
        it.role() == role && it.r#type() == reservation_info::Type::Dynamic && !is_volume
    })
}

/// Selects the `requested` amounts from the role's reservations in `held`. Scalars may span several reservations; other
/// resources take the first one.
pub(super) fn reserved_for(
    held: &[Resource],
    role: &str,
    requested: &[Resource],
) -> anyhow::Result<Vec<Resource>> {
    let mut found = Vec::new();
    for requested in requested {
        let mut of_name =
            held.iter().filter(|it| it.name == requested.name && is_reserved(it, role)).peekable();
        if requested.r#type() != value::Type::Scalar {
            let first = of_name.next();
            let first =
                first.with_context(|| format!("no {} reserved for {role}", requested.name))?;
            found.push(Resource { reservations: first.reservations.clone(), ..requested.clone() });
            continue;
        }
        let mut missing = amount(requested);
        for resource in of_name {
            let part = missing.min(amount(resource));
            if part > 0.0 {
                found.push(with_amount(resource, part));
            }
            missing = rounded(missing - part);
        }
        if missing > 0.0 {
            let (name, all) = (&requested.name, amount(requested));
            bail!("{name}:{all} is not reserved for {role}: {missing} is missing");
        }
    }
    Ok(found)
}

/// Returns the persistence id, if the resource is a volume.
pub(super) fn volume_id(resource: &Resource) -> Option<&String> {
    Some(&resource.disk.as_ref()?.persistence.as_ref()?.id)
}

/// Returns the root of a resource's PATH or MOUNT disk, or `None` for the agent's root disk.
pub(super) fn disk_root(resource: &Resource) -> Option<&str> {
    let source = resource.disk.as_ref()?.source.as_ref()?;
    let path = source.path.as_ref().and_then(|path| path.root.as_deref());
    path.or_else(|| source.mount.as_ref()?.root.as_deref())
}

/// Returns the value of a scalar.
pub(super) fn amount(resource: &Resource) -> f64 {
    resource.scalar.as_ref().map_or(0.0, |scalar| scalar.value)
}

/// Returns a copy with another scalar value.
pub(super) fn with_amount(resource: &Resource, value: f64) -> Resource {
    Resource { scalar: Some(Scalar { value }), allocation_info: None, ..resource.clone() }
}

/// Rounds to the three decimals of a scalar.
fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// Formats resources as `name:amount;…`, summing scalars by name.
pub fn shown<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> String {
    let mut sums: BTreeMap<String, f64> = BTreeMap::new();
    let mut others = Vec::new();
    for resource in resources {
        if let Some(scalar) = &resource.scalar {
            let suffix = if resource.revocable.is_some() { "_revocable" } else { "" };
            let sum = sums.entry(format!("{}{suffix}", resource.name)).or_default();
            *sum = rounded(*sum + scalar.value);
        } else if let Some(ranges) = &resource.ranges {
            let ranges: Vec<_> =
                ranges.range.iter().map(|it| format!("{}-{}", it.begin, it.end)).collect();
            others.push(format!("{}:[{}]", resource.name, ranges.join(",")));
        } else if let Some(set) = &resource.set {
            others.push(format!("{}:{{{}}}", resource.name, set.item.join(",")));
        }
    }
    let sums = sums.into_iter().map(|(name, sum)| format!("{name}:{sum}"));
    sums.chain(others).collect::<Vec<_>>().join(";")
}

#[cfg(test)]
pub(super) mod tests {
    use protocol::v1::AgentInfo;
    use protocol::v1::resource::DiskInfo;
    use protocol::v1::resource::disk_info::Persistence;

    use super::*;

    /// Parses resources and reserves them for `role` as `principal`.
    pub(in crate::verbs) fn reserved(text: &str, role: &str, principal: &str) -> Vec<Resource> {
        let reservation = ReservationInfo {
            r#type: Some(reservation_info::Type::Dynamic as i32),
            role: Some(role.into()),
            principal: Some(principal.into()),
            labels: None,
        };
        let resources = protocol::resource::parse(text, "*").expect("resources");
        let with = |it: Resource| Resource { reservations: vec![reservation.clone()], ..it };
        resources.into_iter().map(with).collect()
    }

    fn held() -> Vec<Resource> {
        let mut held = reserved("cpus:1;disk:10;ports:[1-9]", "a", "p");
        held.extend(reserved("cpus:2", "a", "q"));
        held.extend(reserved("cpus:4", "b", "p"));
        let mut volume = reserved("disk:64", "a", "p");
        let persistence = Some(Persistence { id: "v".into(), principal: None });
        volume[0].disk = Some(DiskInfo { persistence, ..DiskInfo::default() });
        held.extend(volume);
        held.extend(protocol::resource::parse("cpus:8", "*").expect("resources"));
        held
    }

    fn check(requested: &str, expected: Option<&[Resource]>) {
        let requested = protocol::resource::parse(requested, "*").expect("resources");
        let found = reserved_for(&held(), "a", &requested).ok();
        assert_eq!(found.as_deref(), expected, "{requested:?}");
    }

    #[test]
    fn selection_keeps_each_reservations_principal() {
        check("cpus:0.5", Some(&reserved("cpus:0.5", "a", "p")));
        let both = [reserved("cpus:1", "a", "p"), reserved("cpus:1.5", "a", "q")].concat();
        check("cpus:2.5", Some(&both));
        check("cpus:3.001", None);
        check("disk:10", Some(&reserved("disk:10", "a", "p")));
        check("disk:11", None);
        check("ports:[2-3]", Some(&reserved("ports:[2-3]", "a", "p")));
        check("gpus:1", None);
    }

    #[test]
    fn recovered_agents_are_included() {
        let mut agents = GetAgents::default();
        let (id, resources) = (Some("S0".into()), held());
        agents.recovered_agents.push(AgentInfo { id, resources, ..AgentInfo::default() });
        assert_eq!(by_id(agents), [("S0".to_owned(), held())].into());
    }

    #[test]
    fn resources_are_shown_by_name() {
        assert_eq!(shown(&held()), "cpus:15;disk:74;ports:[1-9]");
    }
}

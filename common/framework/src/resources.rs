//! Selects a task's resources from the offers of an agent.

use std::collections::BTreeMap;

use protocol::v1::value::{Range, Ranges, Scalar, Set};
use protocol::v1::{Offer, Resource};

/// Scalars have three decimals; all arithmetic is on thousandths.
const THOUSANDTHS: f64 = 1000.0;

/// Returns for each agent one offer with all its resources, and the offers that it consists of.
pub fn combine(offers: Vec<Offer>) -> Vec<(Offer, Vec<Offer>)> {
    let (mut groups, mut positions) = (Vec::<(Offer, Vec<Offer>)>::new(), BTreeMap::new());
    for offer in offers {
        let position = *positions.entry(offer.agent_id.value.clone()).or_insert(groups.len());
        if let Some((combined, parts)) = groups.get_mut(position) {
            combined.resources.extend_from_slice(&offer.resources);
            parts.push(offer);
        } else {
            groups.push((offer.clone(), vec![offer]));
        }
    }
    groups
}

pub fn has_revocable<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> bool {
    resources.into_iter().any(|resource| resource.revocable.is_some())
}

/// Removes the needed resources from the pool, in its order, and returns them with their roles and reservations. If the
/// pool lacks one, it stays unchanged, and the error names that resource.
pub fn take(pool: &mut [Resource], needed: &[Resource]) -> Result<Vec<Resource>, String> {
    let mut rest = pool.to_vec();
    let selected = select(&mut rest, needed)?;
    pool.swap_with_slice(&mut rest);
    Ok(selected)
}

fn select(pool: &mut [Resource], needed: &[Resource]) -> Result<Vec<Resource>, String> {
    let mut selected = Vec::new();
    for requested in needed {
        if let Some(id) = volume_id(requested) {
            let found = pool.iter().find(|it| volume_id(it) == Some(id));
            let mut volume = found.ok_or_else(|| format!("volume {id}"))?.clone();
            if let Some(mount) = requested.disk.as_ref().and_then(|disk| disk.volume.clone()) {
                volume.disk.get_or_insert_default().volume = Some(mount);
            }
            selected.push(volume);
            continue;
        }
        let mut missing = requested.clone();
        let candidates = pool.iter_mut().filter(|it| is_usable(it, requested));
        selected
            .extend(candidates.map(|it| split_common(it, &mut missing)).filter(|it| !is_empty(it)));
        if !is_empty(&missing) {
            return Err(requested.name.clone());
        }
    }
    Ok(selected)
}

pub fn volume_id(resource: &Resource) -> Option<&str> {
    Some(&resource.disk.as_ref()?.persistence.as_ref()?.id)
}

/// Special disks and revocable resources are used only on request.
fn is_usable(offered: &Resource, requested: &Resource) -> bool {
    let [has, wants] = [offered, requested].map(|it| it.reservations.last().map(|last| &last.role));
    offered.name == requested.name
        && offered.r#type == requested.r#type
        && offered.disk == requested.disk
        && offered.revocable == requested.revocable
        && (wants.is_none() || has == wants)
}

/// Removes the common part of two resources from both, and returns it.
fn split_common(offered: &mut Resource, missing: &mut Resource) -> Resource {
    let mut common = Resource { scalar: None, ranges: None, set: None, ..offered.clone() };
    if let (Some(left), Some(right)) = (&mut offered.scalar, &mut missing.scalar) {
        let value = rounded(left.value.min(right.value));
        (left.value, right.value) = (rounded(left.value - value), rounded(right.value - value));
        common.scalar = Some(Scalar { value });
    } else if let (Some(left), Some(right)) = (&mut offered.ranges, &mut missing.ranges) {
        let range = subtract(&left.range, &subtract(&left.range, &right.range));
        (left.range, right.range) = (subtract(&left.range, &range), subtract(&right.range, &range));
        common.ranges = Some(Ranges { range });
    } else if let (Some(left), Some(right)) = (&mut offered.set, &mut missing.set) {
        let item: Vec<_> = left.item.extract_if(.., |it| right.item.contains(it)).collect();
        right.item.retain(|it| !item.contains(it));
        common.set = Some(Set { item });
    }
    common
}

fn subtract(ranges: &[Range], holes: &[Range]) -> Vec<Range> {
    holes.iter().fold(ranges.to_vec(), |ranges, hole| {
        let sides = |Range { begin, end }| {
            let below = (begin < hole.begin).then(|| Range { begin, end: end.min(hole.begin - 1) });
            let above = (end > hole.end).then(|| Range { begin: begin.max(hole.end + 1), end });
            below.into_iter().chain(above)
        };
        ranges.into_iter().flat_map(sides).collect()
    })
}

fn is_empty(resource: &Resource) -> bool {
    resource.scalar.is_none_or(|it| rounded(it.value) <= 0.0)
        && resource.ranges.as_ref().is_none_or(|it| it.range.is_empty())
        && resource.set.as_ref().is_none_or(|it| it.item.is_empty())
}

fn rounded(amount: f64) -> f64 {
    (amount * THOUSANDTHS).round() / THOUSANDTHS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Vec<Resource> {
        let mut all = protocol::resource::parse(text, "*").expect(text);
        all.iter_mut().for_each(protocol::resource::upgrade);
        all
    }

    fn check(offered: &str, needed: &str, expected: Result<&str, &str>) {
        let selected = take(&mut parse(offered), &parse(needed));
        assert_eq!(selected, expected.map(parse).map_err(String::from), "{offered} {needed}");
    }

    #[test]
    fn takes_only_what_is_needed() {
        check("cpus:2;mem:64", "cpus:0.1;mem:32", Ok("cpus:0.1;mem:32"));
        check("ports:[1-9];tags:{a,b}", "ports:[3-4,9-9];tags:{b}", Ok("ports:[3-4,9-9];tags:{b}"));
        check("cpus:1", "cpus:1;disk:0", Ok("cpus:1"));
    }

    #[test]
    fn combines_resources_of_one_name() {
        check("cpus(a):0.1;cpus:0.2", "cpus:0.3", Ok("cpus(a):0.1;cpus:0.2"));
        check("ports(a):[1-2];ports:[3-9]", "ports:[2-3]", Ok("ports(a):[2-2];ports:[3-3]"));
    }

    #[test]
    fn insufficient_offer_names_the_missing_resource() {
        check("cpus:2;mem:31.999", "cpus:0.1;mem:32", Err("mem"));
        check("", "cpus:0.1", Err("cpus"));
        check("cpus:2", "cpus(a):1", Err("cpus"));
        check("ports:[1-4,6-9]", "ports:[4-6]", Err("ports"));
    }

    #[test]
    fn only_the_offers_of_one_agent_are_combined() {
        let offer = |agent: &str, text| Offer {
            agent_id: agent.into(),
            resources: parse(text),
            ..Offer::default()
        };
        let groups = combine(vec![offer("b", "cpus:1"), offer("a", "mem:8"), offer("b", "mem:64")]);
        let found: Vec<_> =
            groups.into_iter().map(|(combined, parts)| (combined.resources, parts.len())).collect();
        assert_eq!(found, [(parse("cpus:1;mem:64"), 2), (parse("mem:8"), 1)]);
    }

    #[test]
    fn a_failure_takes_nothing() {
        let mut pool = parse("cpus:1;mem:8");
        assert_eq!(take(&mut pool, &parse("cpus:1;mem:9")), Err("mem".into()));
        assert_eq!(pool, parse("cpus:1;mem:8"));
    }

    #[test]
    fn a_port_is_taken_once() {
        let (mut pool, port) = (parse("ports:[1-9]"), parse("ports:[5-5]"));
        assert_eq!(take(&mut pool, &port), Ok(port.clone()));
        assert_eq!(take(&mut pool, &port), Err("ports".into()));
    }
}

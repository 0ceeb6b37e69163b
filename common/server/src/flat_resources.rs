//! The flat resource JSON of the classic endpoints: `{"cpus":8.0,"ports":"[31000-32000]"}`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1::Resource;
use serde::ser::{Serialize, SerializeMap, Serializer};

/// Scalars that are present even if zero.
const STANDARD: [&str; 4] = ["disk", "mem", "gpus", "cpus"];

/// Resources summed by name, regardless of reservations.
#[derive(Debug, Default)]
pub struct FlatResources<'a>(BTreeMap<String, Amount<'a>>);

/// The value of one resource.
#[derive(Debug)]
pub enum Amount<'a> {
    /// A quantity, with three significant decimals.
    Scalar(f64),
    /// Inclusive ranges, in any order.
    Ranges(Vec<(u64, u64)>),
    /// Named items.
    Set(BTreeSet<&'a str>),
}

impl<'a> FlatResources<'a> {
    /// Adds a resource. An amount whose type differs from earlier ones of that name is ignored.
    pub fn add(&mut self, name: &str, is_revocable: bool, amount: Amount<'a>) {
        let name = [name, if is_revocable { "_revocable" } else { "" }].concat();
        match (self.0.get_mut(&name), amount) {
            (None, amount) => drop(self.0.insert(name, amount)),
            (Some(Amount::Scalar(sum)), Amount::Scalar(more)) => *sum += more,
            (Some(Amount::Ranges(sum)), Amount::Ranges(more)) => sum.extend(more),
            (Some(Amount::Set(sum)), Amount::Set(more)) => sum.extend(more),
            _ => {}
        }
    }
}

impl<'a> FromIterator<&'a Resource> for FlatResources<'a> {
    fn from_iter<I: IntoIterator<Item = &'a Resource>>(resources: I) -> Self {
        let mut flat = Self::default();
        for resource in resources {
            let amount = match (&resource.scalar, &resource.ranges, &resource.set) {
                (Some(scalar), ..) => Amount::Scalar(scalar.value),
                (_, Some(ranges), _) => {
                    Amount::Ranges(ranges.range.iter().map(|it| (it.begin, it.end)).collect())
                }
                (.., Some(set)) => Amount::Set(set.item.iter().map(String::as_str).collect()),
                _ => continue,
            };
            flat.add(&resource.name, resource.revocable.is_some(), amount);
        }
        flat
    }
}

impl Serialize for FlatResources<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for name in STANDARD.iter().filter(|name| !self.0.contains_key(**name)) {
            map.serialize_entry(name, &0.0)?;
        }
        for (name, amount) in &self.0 {
            match amount {
                Amount::Scalar(sum) => map.serialize_entry(name, &((sum * 1e3).round() / 1e3))?,
                Amount::Ranges(ranges) => {
                    map.serialize_entry(name, &format_ranges(ranges.clone()))?;
                }
                Amount::Set(items) => {
                    let items: Vec<_> = items.iter().copied().collect();
                    map.serialize_entry(name, &format!("{{{}}}", items.join(", ")))?;
                }
            }
        }
        map.end()
    }
}

/// Formats ranges in order, merging those that overlap or touch.
fn format_ranges(mut ranges: Vec<(u64, u64)>) -> String {
    ranges.sort_unstable();
    ranges.dedup_by(|next, previous| {
        let touches = next.0 <= previous.1.saturating_add(1);
        if touches {
            previous.1 = previous.1.max(next.1);
        }
        touches
    });
    let texts: Vec<_> = ranges.iter().map(|(begin, end)| format!("{begin}-{end}")).collect();
    format!("[{}]", texts.join(", "))
}

#[cfg(test)]
mod tests {
    #[test]
    fn ranges_are_merged() {
        let ranges = vec![(9, 9), (3, 4), (1, 2), (2, 3), (7, 20)];
        assert_eq!(super::format_ranges(ranges), "[1-4, 7-20]");
    }
}

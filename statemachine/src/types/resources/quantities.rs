//! Scalar quantities by resource name, ignoring reservations. Shares are computed from them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::scalar::Scalar;
use super::{Name, Resource, Value};

/// Thousandths by name. Sums wrap instead of saturating, so that subtraction always undoes addition, even if an agent
/// reports absurd amounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quantities {
    /// cpus, mem, disk and gpus.
    #[serde(rename = "u")]
    usual: [i64; 4],
    /// All other non-zero quantities, sorted by name.
    #[serde(rename = "o", default, skip_serializing_if = "Vec::is_empty")]
    others: Vec<(Name, i64)>,
}

impl Quantities {
    /// The empty value.
    pub(crate) const NONE: Self = Self { usual: [0; 4], others: Vec::new() };

    /// Returns the sums of all scalars.
    pub fn of<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> Self {
        let mut sum = Self::default();
        resources.into_iter().for_each(|resource| sum.add(resource));
        sum
    }

    /// Returns whether all quantities are zero.
    pub fn is_empty(&self) -> bool {
        self.usual == [0; 4] && self.others.is_empty()
    }

    /// Returns one resource's quantity.
    pub fn get(&self, name: &Name) -> Scalar {
        Scalar(match slot(name) {
            Some(slot) => self.usual[slot],
            None => self.others.iter().find(|other| other.0 == *name).map_or(0, |other| other.1),
        })
    }

    /// Sets one resource's quantity to zero.
    pub fn clear(&mut self, name: &Name) {
        self.shift(name, self.get(name).0.wrapping_neg());
    }

    /// Returns the non-zero quantities, the common resources first.
    pub fn amounts(&self) -> impl Iterator<Item = (Name, Scalar)> {
        let usual = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus].into_iter().zip(self.usual);
        let non_zero = usual.filter(|(_, amount)| *amount != 0);
        non_zero.chain(self.others.iter().cloned()).map(|(name, amount)| (name, Scalar(amount)))
    }

    /// Adds a resource, if it is a scalar.
    pub fn add(&mut self, resource: &Resource) {
        self.shift(&resource.name, resource.value.thousandths());
    }

    /// Subtracts a resource, if it is a scalar.
    pub fn remove(&mut self, resource: &Resource) {
        self.shift(&resource.name, resource.value.thousandths().wrapping_neg());
    }

    /// Adds all of `other`.
    pub fn add_all(&mut self, other: &Self) {
        for (held, more) in self.usual.iter_mut().zip(other.usual) {
            *held = held.wrapping_add(more);
        }
        other.others.iter().for_each(|(name, more)| self.shift(name, *more));
    }

    /// Subtracts all of `other`.
    pub fn remove_all(&mut self, other: &Self) {
        for (held, less) in self.usual.iter_mut().zip(other.usual) {
            *held = held.wrapping_sub(less);
        }
        other.others.iter().for_each(|(name, less)| self.shift(name, less.wrapping_neg()));
    }

    /// Returns whether every quantity is at least that of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        let usual = self.usual.iter().zip(other.usual);
        usual.into_iter().all(|(held, wanted)| *held >= wanted)
            && other.others.iter().all(|(name, wanted)| self.get(name).0 >= *wanted)
    }

    /// Returns the dominant share of DRF: the largest fraction of any resource of `total`.
    pub fn share_of(&self, total: &Self) -> f64 {
        let mut share = 0.0;
        for (part, whole) in self.usual.iter().zip(total.usual) {
            share = larger(share, fraction(*part, whole));
        }
        for (name, part) in &self.others {
            share = larger(share, fraction(*part, total.get(name).0));
        }
        share
    }

    fn shift(&mut self, name: &Name, by: i64) {
        if by == 0 {
            return;
        }
        if let Some(slot) = slot(name) {
            self.usual[slot] = self.usual[slot].wrapping_add(by);
            return;
        }
        match self.others.binary_search_by(|other| other.0.cmp(name)) {
            Err(at) => self.others.insert(at, (name.clone(), by)),
            Ok(at) => {
                self.others[at].1 = self.others[at].1.wrapping_add(by);
                if self.others[at].1 == 0 {
                    self.others.remove(at);
                }
            }
        }
    }
}

impl fmt::Display for Quantities {
    /// Formats as `cpus:2;mem:64`, or `none`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        let mut separator = "";
        for (name, amount) in self.amounts() {
            write!(f, "{separator}{name}:{amount}")?;
            separator = ";";
        }
        Ok(())
    }
}

/// Returns the amount of one resource. Ranges and sets count by their number of items.
pub fn amount_of<'a>(resources: impl IntoIterator<Item = &'a Resource>, name: &Name) -> Scalar {
    let thousandths = |resource: &Resource| match &resource.value {
        Value::Scalar(scalar) => i128::from(scalar.0),
        Value::Ranges(ranges) => {
            ranges.iter().map(|(begin, end)| (i128::from(end - begin) + 1) * 1000).sum()
        }
        Value::Set(items) => items.len() as i128 * 1000,
    };
    let sum: i128 = resources.into_iter().filter(|it| it.name == *name).map(thousandths).sum();
    Scalar(sum.try_into().unwrap_or(i64::MAX))
}

fn fraction(part: i64, whole: i64) -> f64 {
    if whole > 0 && part != 0 { part as f64 / whole as f64 } else { 0.0 }
}

/// Returns the maximum. Faster than `f64::max`, which must handle NaN.
fn larger(one: f64, other: f64) -> f64 {
    if other > one { other } else { one }
}

fn slot(name: &Name) -> Option<usize> {
    match name {
        Name::Cpus => Some(0),
        Name::Mem => Some(1),
        Name::Disk => Some(2),
        Name::Gpus => Some(3),
        Name::Ports | Name::Other(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::resources;

    fn check(part: &str, total: &str, share: f64) {
        let (part, total) = (resources(part), resources(total));
        let found = Quantities::of(&part).share_of(&Quantities::of(&total));
        assert!((found - share).abs() < 1e-9, "{part} of {total} is {found}");
    }

    #[test]
    fn the_largest_fraction_of_any_scalar_is_the_share() {
        check("cpus:1;mem:4", "cpus:9;mem:18", 2.0 / 9.0);
        check("cpus:3;mem:1", "cpus:9;mem:18", 3.0 / 9.0);
        check("bandwidth:5", "bandwidth:10;cpus:1", 0.5);
        check("ports:[1-5];names:{a}", "ports:[1-5];names:{a}", 0.0);
        check("cpus:1;licences:1", "cpus:4", 0.25);
        check("", "cpus:4", 0.0);
    }

    #[test]
    fn amounts_are_shown_by_name() {
        let shown = |text: &str| Quantities::of(&resources(text)).to_string();
        assert_eq!(shown("mem:64;cpus:0.5;cpus(a):1;licences:2"), "cpus:1.5;mem:64;licences:2");
        assert_eq!(shown("ports:[1-2]"), "none");
    }

    #[test]
    fn subtraction_undoes_addition_despite_overflow() {
        let mut sum = Quantities::of(&resources("cpus:1;cpus(a):2;x:1"));
        assert_eq!(sum.get(&Name::Cpus), Scalar(3000));
        let huge = Resource {
            value: Value::Scalar(Scalar(i64::MAX)),
            ..resources("y:1").iter().next().expect("one").clone()
        };
        sum.add(&huge);
        sum.add(&huge);
        sum.remove(&huge);
        sum.remove(&huge);
        assert_eq!(sum, Quantities::of(&resources("cpus:3;x:1")));
        sum.remove_all(&sum.clone());
        assert!(sum.is_empty());
    }
}

//! Arithmetic on scalar resources.

use statemachine::resources::{Name, Quantities, Resource, Resources, Scalar, Value};

use super::needs::{Amounts, BANDWIDTH};

impl Amounts {
    /// Takes the resources that workloads can request.
    pub fn of(quantities: &Quantities) -> Self {
        Self::from_fn(|name| quantities.get(name))
    }

    /// Looks up the amount of each resource by its name.
    pub(crate) fn from_fn(amount: impl Fn(&Name) -> Scalar) -> Self {
        let [cpus, mem, disk, gpus] =
            [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus].map(|it| amount(&it));
        Self { cpus, mem, disk, gpus, bandwidth: amount(&BANDWIDTH) }
    }

    /// Sums some resources without allocating.
    pub(crate) fn sum(resources: &Resources, counts: impl Fn(&Resource) -> bool) -> Self {
        let mut sum = Self::default();
        for resource in resources {
            let Value::Scalar(amount) = resource.value else { continue };
            let part = match &resource.name {
                Name::Cpus => &mut sum.cpus,
                Name::Mem => &mut sum.mem,
                Name::Disk => &mut sum.disk,
                Name::Gpus => &mut sum.gpus,
                name if *name == *BANDWIDTH => &mut sum.bandwidth,
                _ => continue,
            };
            if counts(resource) {
                part.0 = part.0.saturating_add(amount.0);
            }
        }
        sum
    }

    /// Returns the CPUs, memory, disk and GPUs, in thousandths.
    pub fn thousandths(self) -> [i64; 4] {
        [self.cpus.0, self.mem.0, self.disk.0, self.gpus.0]
    }

    /// Returns [`Self::thousandths`], and the bandwidth.
    pub(crate) fn all(self) -> [i64; 5] {
        [self.cpus.0, self.mem.0, self.disk.0, self.gpus.0, self.bandwidth.0]
    }

    /// Returns the amount of one resource.
    pub fn get(self, name: &Name) -> Scalar {
        self.named().find(|(it, _)| it == name).map_or(Scalar(0), |(_, amount)| amount)
    }

    /// Combines two values resource by resource.
    pub(crate) fn merge(self, other: Self, combine: impl Fn(i64, i64) -> i64) -> Self {
        let pair = |first: Scalar, second: Scalar| Scalar(combine(first.0, second.0));
        Self {
            cpus: pair(self.cpus, other.cpus),
            mem: pair(self.mem, other.mem),
            disk: pair(self.disk, other.disk),
            gpus: pair(self.gpus, other.gpus),
            bandwidth: pair(self.bandwidth, other.bandwidth),
        }
    }

    /// Adds `other` this many times. A negative number subtracts it.
    #[must_use]
    pub fn plus(self, times: i64, other: Self) -> Self {
        self.merge(other, |own, other| own.saturating_add(other.saturating_mul(times)))
    }

    /// Returns the largest fraction of any resource of `total`, in trillionths.
    pub(crate) fn share_of(self, total: Self) -> u64 {
        let pairs = self.all().into_iter().zip(total.all());
        let shares = pairs.filter(|(_, all)| *all > 0).map(|(own, all)| own as f64 / all as f64);
        (shares.fold(0.0, f64::max) * 1e12) as u64
    }

    /// Counts how often `needed` fits. Resources that it does not need may be overdrawn.
    pub(crate) fn copies(self, needed: Self) -> usize {
        let pairs = self.all().into_iter().zip(needed.all());
        let counts = pairs.filter(|(_, it)| *it > 0).map(|(own, it)| (own.max(0) / it) as usize);
        counts.min().unwrap_or(usize::MAX)
    }
}

//! Estimates the encoded size of resources.

use super::{Disk, Reservation, Resource, Resources, Value};

/// The maximum encoded size of one agent's resources, which each offer and offer filter repeats in the journal. It
/// allows about 8,000 reservations with a principal and a label.
pub const AGENT_BYTES_MAX: usize = 2 << 20;

impl Resources {
    /// Returns an upper bound on the encoded size.
    pub fn bytes(&self) -> usize {
        self.iter().map(Resource::bytes).sum()
    }

    /// Formats the first few resources and the number of remaining ones.
    pub fn in_brief(&self) -> String {
        const NAMED: usize = 10;
        if self.len() <= NAMED {
            return self.to_string();
        }
        let named: Vec<_> = self.iter().take(NAMED).map(ToString::to_string).collect();
        format!("{} and {} more", named.join(";"), self.len() - NAMED)
    }
}

impl Resource {
    fn bytes(&self) -> usize {
        let value = match &self.value {
            Value::Scalar(_) => 0,
            Value::Ranges(ranges) => 19 * ranges.iter().count(),
            Value::Set(items) => items.iter().map(|item| 5 + item.len()).sum(),
        };
        let reservations: usize = self.reservations.iter().map(Reservation::bytes).sum();
        let disk = self.disk.as_deref().map_or(0, Disk::bytes);
        let provider = self.provider.as_ref().map_or(0, |provider| provider.len());
        48 + self.name.as_str().len() + value + reservations + disk + provider
    }
}

impl Reservation {
    fn bytes(&self) -> usize {
        let principal = self.principal.as_ref().map_or(0, |principal| principal.len());
        28 + self.role.len() + principal + self.labels.len()
    }
}

impl Disk {
    fn bytes(&self) -> usize {
        let source = self.source.as_ref().map_or(0, |source| source.payload.len());
        let persistence = self.persistence.as_ref().map_or(0, |persistence| {
            persistence.id.len() + persistence.principal.as_ref().map_or(0, |it| it.len())
        });
        40 + source + persistence + self.volume.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{plus, reserved, resources, revocable, shared, volume};

    fn check(resources: &Resources) {
        let encoded = rmp_serde::to_vec_named(resources).expect("memory takes all").len();
        let bytes = resources.bytes();
        let max = 100 * resources.len() + 4 * encoded;
        assert!((encoded..=max).contains(&bytes.max(1)), "{resources}: {bytes}, not {encoded}");
    }

    #[test]
    fn the_estimate_bounds_the_encoded_size() {
        check(&resources(""));
        let plain = resources("cpus:4;mem:4096;ports:[1-9,20000-30000];things:{a,b,c};cpus(eng):1");
        check(&plain);
        check(&reserved(&plain, "eng/web"));
        check(&revocable(&resources("cpus:0.001")));
        check(&plus(&shared(&volume("v", "eng", 64)), &volume("w", "eng", 9_000_000)));
    }

    #[test]
    fn long_lists_are_abbreviated() {
        let many = |count: usize| -> String {
            let all: Vec<_> = (10..10 + count).map(|number| format!("r{number}:1")).collect();
            resources(&all.join(";")).in_brief()
        };
        assert!(many(10).ends_with("r19:1"), "{}", many(10));
        assert!(many(12).ends_with("r19:1 and 2 more"), "{}", many(12));
    }
}

//! The resource requests and limits of a container.

use protocol::v1;

/// The resources of a container, and its limits.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Allocation {
    /// The requested resources.
    pub resources: Vec<v1::Resource>,
    pub limits: Limits,
    /// How many of the first resources are the allowance of a command task, which is not deducted from offers.
    pub unreserved: usize,
}

/// Limits above the request (`TaskInfo.limits`). `f64::INFINITY` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Limits {
    /// In CPUs.
    pub cpus: Option<f64>,
    /// In megabytes.
    pub mem: Option<f64>,
}

impl Limits {
    /// Returns a task's limits.
    pub fn of(task: &v1::TaskInfo) -> Self {
        let limit = |name: &str| task.limits.get(name).map(|limit| limit.value);
        Self { cpus: limit("cpus"), mem: limit("mem") }
    }

    /// Returns the combined limits of an executor and its tasks. If any task has a limit, the result is the sum of the
    /// limits, with the request standing in for each missing limit.
    pub fn together(executor: &[v1::Resource], tasks: &[&v1::TaskInfo]) -> Self {
        let sum = |name: &str, limit: fn(&Self) -> Option<f64>| {
            let has_any = tasks.iter().any(|task| limit(&Self::of(task)).is_some());
            let one = |task: &&v1::TaskInfo| {
                limit(&Self::of(task)).unwrap_or_else(|| scalar(&task.resources, name))
            };
            has_any.then(|| tasks.iter().map(one).sum::<f64>() + scalar(executor, name))
        };
        Self { cpus: sum("cpus", |limits| limits.cpus), mem: sum("mem", |limits| limits.mem) }
    }
}

/// Inclusive port ranges.
pub type Ranges = Vec<(u64, u64)>;

/// Returns the port ranges among the resources.
pub fn ports(resources: &[v1::Resource]) -> Ranges {
    let named = resources.iter().filter(|resource| resource.name == "ports");
    let ranges = named.filter_map(|resource| resource.ranges.as_ref()).flat_map(|it| &it.range);
    ranges.map(|range| (range.begin, range.end)).collect()
}

impl Allocation {
    /// Returns the resources that the allocator has given the container.
    pub fn reserved(&self) -> &[v1::Resource] {
        self.resources.get(self.unreserved..).unwrap_or_default()
    }

    /// Returns the requested CPUs.
    pub fn cpus(&self) -> f64 {
        scalar(&self.resources, "cpus")
    }

    /// Returns the requested memory in megabytes.
    pub fn mem(&self) -> f64 {
        scalar(&self.resources, "mem")
    }
}

/// Sums a scalar resource.
pub fn scalar(resources: &[v1::Resource], name: &str) -> f64 {
    let named = resources.iter().filter(|resource| resource.name == name);
    let values = named.filter_map(|resource| resource.scalar.as_ref().map(|scalar| scalar.value));
    // Summed in thousandths, the precision at which Mesos compares scalars.
    values.fold(0.0, |sum, value| sum + (value * 1000.0).round()) / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(cpus: f64, limit: Option<f64>) -> v1::TaskInfo {
        let limit = limit.map(|value| ("cpus".to_owned(), v1::value::Scalar { value }));
        v1::TaskInfo {
            resources: vec![v1::Resource::scalar("cpus", cpus)],
            limits: limit.into_iter().collect(),
            ..Default::default()
        }
    }

    fn check(tasks: &[(f64, Option<f64>)], expected: Option<f64>) {
        let tasks: Vec<_> = tasks.iter().map(|(cpus, limit)| task(*cpus, *limit)).collect();
        let executor = [v1::Resource::scalar("cpus", 0.5)];
        let limits = Limits::together(&executor, &tasks.iter().collect::<Vec<_>>());
        assert_eq!(limits, Limits { cpus: expected, mem: None });
    }

    #[test]
    fn combined_limit_sums_limits_and_requests() {
        check(&[(1.0, None), (2.0, None)], None);
        check(&[(1.0, Some(3.0)), (2.0, None)], Some(5.5));
        check(&[(1.0, Some(3.0)), (2.0, Some(f64::INFINITY))], Some(f64::INFINITY));
        check(&[], None);
    }
}

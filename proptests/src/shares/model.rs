//! Weighted dominant resource fairness by progressive filling, with divisible tasks. It shares no code with the
//! allocator or the scheduler.

use super::mix::{Mix, Tenant, Work};

/// Returns the number of tasks that each tenant is entitled to. The tenants of one role divide its share equally.
pub(super) fn fair_tasks(mix: &Mix) -> Vec<f64> {
    let tasks = |tenant: &Tenant, level: f64| {
        let peers = mix.tenants.iter().filter(|other| other.role == tenant.role).count();
        let left = mix
            .undeclared(tenant)
            .map(|used| (level * f64::from(tenant.weight) / peers as f64 - used).max(0.0));
        let [cpus, mem] = mix.fractions(tenant);
        let tasks = f64::min(left[0] / cpus, left[1] / mem);
        let tasks = tenant.limit.map_or(tasks, |limit| tasks.min(f64::from(limit / tenant.cpus)));
        if let Work::Service(instances) = tenant.work {
            tasks.min(f64::from(instances))
        } else {
            tasks
        }
    };
    // Undeclared memory is gone, while undeclared CPU time is shared by weight.
    let capacity =
        [1.0, 1.0 - mix.tenants.iter().map(|tenant| mix.undeclared(tenant)[1]).sum::<f64>()];
    // Every task needs both resources, so all shares stop growing when the first is exhausted.
    let (mut low, mut high) = (0.0, 1.0);
    for _ in 0..40 {
        let level = f64::midpoint(low, high);
        let fits = (0..2_usize).all(|resource| {
            mix.tenants
                .iter()
                .map(|tenant| tasks(tenant, level) * mix.fractions(tenant)[resource])
                .sum::<f64>()
                <= capacity[resource]
        });
        (low, high) = if fits { (level, high) } else { (low, level) };
    }
    mix.tenants.iter().map(|tenant| tasks(tenant, low)).collect()
}

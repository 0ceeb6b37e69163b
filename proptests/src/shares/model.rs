//! Weighted dominant resource fairness by progressive filling, with divisible tasks. It shares no code with the
//! allocator or the scheduler.

use super::mix::{Mix, Tenant, Work};

/// Returns the number of tasks that each tenant is entitled to. The tenants of one role divide its share equally.
pub(super) fn fair_tasks(mix: &Mix) -> Vec<f64> {
    let tasks = |tenant: &Tenant, level: f64| {
        let peers = mix.tenants.iter().filter(|other| other.role == tenant.role).count();
        let tasks = level * f64::from(tenant.weight) / peers as f64 / mix.share(tenant);
        if let Work::Service(instances) = tenant.work {
            tasks.min(f64::from(instances))
        } else {
            tasks
        }
    };
    // Every task needs both resources, so all shares stop growing when the first is exhausted.
    let (mut low, mut high) = (0.0, 1.0);
    for _ in 0..40 {
        let level = f64::midpoint(low, high);
        let fits = (0..2_usize).all(|resource| {
            mix.tenants
                .iter()
                .map(|tenant| tasks(tenant, level) * mix.fractions(tenant)[resource])
                .sum::<f64>()
                <= 1.0
        });
        (low, high) = if fits { (level, high) } else { (low, level) };
    }
    mix.tenants.iter().map(|tenant| tasks(tenant, low)).collect()
}

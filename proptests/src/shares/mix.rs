//! The tenants that compete for a cluster.

use platform_state::usage::Overuse;

use crate::rng::Rng;

/// The megabytes that an agent has for each CPU.
pub(super) const MEM_PER_CPU: u32 = 1024;
/// The [`Tenant::answer_ms`] of a framework that neither accepts nor declines.
const NEVER_MS: u64 = 3_600_000;

/// How a tenant submits its tasks. All but a service always have more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Framework,
    Array,
    /// Runs of this many tasks.
    Gangs(u32),
    /// This many instances, which never end.
    Service(u32),
}

/// One framework, job or service.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tenant {
    pub(super) role: &'static str,
    /// The weight of its role.
    pub(super) weight: u32,
    /// The quota limit of its role, in CPUs.
    pub(super) limit: Option<u32>,
    pub(super) work: Work,
    pub(super) cpus: u32,
    pub(super) mem: u32,
    /// The mean duration of a task.
    pub(super) seconds: u64,
    /// Whether all its tasks take exactly that long, so that they end together.
    pub(super) is_periodic: bool,
    pub(super) has_time_limit: bool,
    pub(super) priority: i32,
    /// The mean time for which a framework keeps an offer.
    pub(super) answer_ms: u64,
    /// Whether a framework declines with the default filter, instead of none.
    pub(super) has_filter: bool,
    /// What a further service of its role uses on every agent at its peak, without declaring it.
    pub(super) undeclared: Overuse,
}

impl Tenant {
    fn new(role: &'static str, work: Work) -> Self {
        Self {
            role,
            weight: 1,
            limit: None,
            work,
            cpus: 1,
            mem: 128,
            seconds: 2,
            is_periodic: false,
            has_time_limit: false,
            priority: 0,
            answer_ms: 0,
            has_filter: true,
            undeclared: Overuse::default(),
        }
    }

    /// Returns the part of its share that can run tasks. A framework without a filter may fill all of it with useless offers.
    pub(super) fn efficiency(&self) -> f64 {
        let task_ms = (self.seconds * 1000) as f64;
        if self.has_filter { task_ms / (task_ms + self.answer_ms as f64) } else { 0.0 }
    }

    /// Returns the number of tasks that start together.
    pub(super) fn together(&self) -> u32 {
        if let Work::Gangs(size) = self.work { size } else { 1 }
    }
}

/// Equal agents, and tenants in the order of their arrival.
#[derive(Clone, Debug)]
pub struct Mix {
    pub(super) agents: u32,
    /// The CPUs of each agent.
    pub(super) cpus: u32,
    pub(super) tenants: Vec<Tenant>,
}

impl Mix {
    /// Returns mixes that are hard to share, each with the planted bug that it exposes, if any.
    pub fn known() -> Vec<(Self, Option<&'static str>)> {
        let mix = |tenants: &[Tenant]| Self { agents: 3, cpus: 4, tenants: tenants.to_vec() };
        let [a, b] = ["a", "b"].map(|role| Tenant::new(role, Work::Array));
        let (gangs, framework) =
            (Tenant::new("a", Work::Gangs(3)), Tenant::new("c", Work::Framework));
        let [late, slow, silent] = [300, 2000, NEVER_MS].map(|answer_ms| Tenant {
            answer_ms,
            has_filter: false,
            ..framework
        });
        let database =
            Tenant { undeclared: Overuse { millicpus: 0, memory_mb: 2048 }, mem: 1000, ..a };
        let disguised = Tenant { undeclared: Overuse { millicpus: 3000, memory_mb: 0 }, ..a };
        let mut known = Self::of_unequal_tasks();
        known.extend(Self::with_limits());
        known.extend([
            (mix(&[database, Tenant { weight: 2, mem: 1000, ..b }]), Some("OverusePlacedInto")),
            (
                mix(&[database, Tenant { weight: 2, mem: 1000, ..framework }]),
                Some("OveruseOffered"),
            ),
            (mix(&[database, Tenant { mem: 1000, ..b }, silent]), None),
            (mix(&[disguised, b]), Some("OveruseIsFree")),
            (mix(&[disguised, framework]), None),
            (mix(&[b, gangs]), None),
            (
                Self {
                    agents: 1,
                    cpus: 12,
                    ..mix(&[b, Tenant { cpus: 2, has_time_limit: true, ..a }])
                },
                Some("HoldsIgnoreShares"),
            ),
            (mix(&[a, Tenant { priority: -1, ..b }, framework]), Some("PriorityCrossesRoles")),
            (mix(&[a, Tenant { seconds: 600, ..a }]), Some("TurnsCountLaunches")),
            (mix(&[framework, Tenant { cpus: 4, ..a }]), Some("HoldsSpareFrameworks")),
            (mix(&[framework, gangs]), None),
            (
                Self {
                    agents: 6,
                    ..mix(&[framework, b, gangs, Tenant::new("d", Work::Service(3))])
                },
                None,
            ),
            (mix(&[late, gangs]), None),
            (mix(&[slow, gangs]), Some("HoldsIgnoreOffers")),
            (mix(&[slow, Tenant { cpus: 4, ..a }]), None),
            (mix(&[a, Tenant { priority: -1, ..b }, slow]), None),
            (
                Self { agents: 6, ..mix(&[slow, b, gangs, Tenant::new("d", Work::Service(3))]) },
                None,
            ),
            (mix(&[a, b, Tenant { has_filter: true, ..slow }]), None),
            (mix(&[a, b, Tenant { has_filter: true, ..late }]), None),
            (mix(&[silent, gangs]), None),
            (mix(&[silent, b]), Some("OffersKeptForGood")),
            // The array takes what the gangs free while those wait for a framework's offers.
            (Self::generate(540_573_280_925), None),
            (Self::generate(540_573_281_021), None),
            (Self::generate(540_573_281_213), None),
            // A silent framework has few CPUs, and most of the memory.
            (Self::generate(243), None),
            // Memory dominates the array's tasks, and a slow or silent framework keeps much of it.
            (Self::generate(174_000_352_371), None),
            (Self::generate(174_000_352_442), None),
        ]);
        known
    }

    /// Returns the known mixes whose shares can only be equal over time, because one tenant's tasks fill an agent.
    fn of_unequal_tasks() -> Vec<(Self, Option<&'static str>)> {
        let mix = |tenants: &[Tenant]| Self { agents: 3, cpus: 4, tenants: tenants.to_vec() };
        let [a, b] = ["a", "b"].map(|role| Tenant::new(role, Work::Array));
        let framework = Tenant::new("c", Work::Framework);
        let [large, periodic, array] = [Tenant { cpus: 4, ..a }, framework, b]
            .map(|tenant| Tenant { is_periodic: true, ..tenant });
        vec![
            (mix(&[large, array]), Some("LargeTasksRoundUp")),
            (mix(&[array, Tenant { seconds: 9, ..large }]), Some("LargeTasksRoundUp")),
            (mix(&[Tenant { seconds: 15, ..large }, array]), None),
            (mix(&[periodic, large]), None),
            (Self { agents: 1, ..mix(&[Tenant { cpus: 4, ..a }, b]) }, Some("LargeTasksRoundUp")),
            (Self { agents: 1, ..mix(&[array, Tenant { seconds: 9, ..large }]) }, None),
            (Self { agents: 1, ..mix(&[Tenant { seconds: 8, ..array }, large]) }, None),
            (Self { agents: 1, ..mix(&[framework, Tenant { cpus: 4, ..a }]) }, None),
            (mix(&[Tenant { seconds: 15, ..large }, periodic]), None),
        ]
    }

    /// Returns the known mixes in which the role with the largest weight is at its limit.
    fn with_limits() -> Vec<(Self, Option<&'static str>)> {
        let mix = |tenants: &[Tenant]| Self { agents: 1, cpus: 14, tenants: tenants.to_vec() };
        let [capped, heavy, light] = [("a", 10), ("b", 3), ("c", 1)].map(|(role, weight)| Tenant {
            weight,
            seconds: 4,
            has_filter: false,
            ..Tenant::new(role, Work::Framework)
        });
        let capped = Tenant { limit: Some(2), ..capped };
        let [heavy, light] = [heavy, light].map(|tenant| Tenant { has_filter: true, ..tenant });
        let slow = Tenant { answer_ms: 2000, seconds: 600, ..capped };
        vec![
            (mix(&[capped, heavy, light]), None),
            (mix(&[slow, heavy, light]), None),
            (mix(&[Tenant { work: Work::Array, ..capped }, heavy, light]), None),
        ]
    }

    /// Draws a framework, an array, gangs and a service, with their sizes, weights, priorities and speed.
    pub fn generate(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let (gangs, service) =
            (Work::Gangs(rng.between(2, 3) as u32), Work::Service(rng.between(1, 3) as u32));
        let mut tenants = Vec::new();
        for (role, work) in
            [("a", Work::Framework), ("b", Work::Array), ("c", gangs), ("d", service)]
        {
            let tenant = Tenant {
                weight: rng.between(1, 2) as u32,
                cpus: if work == Work::Array { rng.between(1, 2) as u32 } else { 1 },
                mem: if rng.chance(200) { 1280 } else { 128 },
                seconds: rng.between(2, 5),
                has_time_limit: rng.chance(300),
                priority: rng.below(3) as i32 - 1,
                ..Tenant::new(role, work)
            };
            tenants.insert(rng.below(tenants.len() as u64 + 1) as usize, tenant);
        }
        let agents = rng.between(3, 4) as u32;
        let answer_ms = [0, 0, 100, 500, 2000, NEVER_MS][rng.below(6) as usize];
        for tenant in tenants.iter_mut().filter(|tenant| tenant.work == Work::Framework) {
            (tenant.answer_ms, tenant.has_filter) = (answer_ms, answer_ms == 0);
        }
        Self { agents, cpus: 8, tenants }
    }

    /// Returns the fractions of the cluster's CPUs and memory that one task of a tenant takes.
    pub(super) fn fractions(&self, tenant: &Tenant) -> [f64; 2] {
        let cpus = f64::from(self.agents * self.cpus);
        [f64::from(tenant.cpus) / cpus, f64::from(tenant.mem) / (cpus * f64::from(MEM_PER_CPU))]
    }

    /// Returns the fractions of the cluster's CPUs and memory that a tenant uses without declaring them.
    pub(super) fn undeclared(&self, tenant: &Tenant) -> [f64; 2] {
        let Overuse { millicpus, memory_mb } = tenant.undeclared;
        [millicpus as f64 / 1000.0, memory_mb as f64 / f64::from(MEM_PER_CPU)]
            .map(|amount| amount / f64::from(self.cpus))
    }

    /// Returns the dominant share of one task of a tenant.
    pub(super) fn share(&self, tenant: &Tenant) -> f64 {
        self.fractions(tenant).into_iter().fold(0.0, f64::max)
    }
}

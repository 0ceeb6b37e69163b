//! Compares the shares of frameworks, services, arrays and gangs over a simulated minute with a model of weighted DRF.
//!
//! A fair share is defined only while capacity and demand are steady, so the only fault here is a new leader.

pub(crate) mod leader;
mod mix;
mod model;
mod tenants;
mod undeclared;

use std::fmt;

pub use self::mix::Mix;
use self::tenants::Tenants;

/// The time that agents and frameworks take to respond.
const TICK_MS: u64 = 20;
/// The allocation interval, and the time between the arrivals of two tenants.
const INTERVAL_MS: u64 = 1000;
const WARM_UP_MS: u64 = 15_000;
const MEASURED_MS: u64 = 60_000;

/// What one tenant had, in tasks.
#[derive(Clone, Debug)]
pub struct Share {
    tenant: String,
    running: f64,
    /// With the offers that it kept.
    mean: f64,
    fair: f64,
    /// The part of `fair` that can run tasks, given the time that its responses take.
    runnable: f64,
    /// A tenth of `fair`, or one of its tasks or gangs.
    tolerance: f64,
    /// The most memory that was allocated or offered on an agent although services used it.
    overcommitted_mb: u64,
}

impl Share {
    /// Returns whether the mean falls short of the model by at most the tolerance, and by at most half. An excess
    /// is unfair only as another tenant's shortfall. No memory may be given out twice.
    pub fn is_fair(&self) -> bool {
        self.fair - self.mean <= self.tolerance
            && self.mean >= self.fair / 2.0
            && self.running >= self.runnable / 2.0
            && self.overcommitted_mb == 0
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:.1} of {:.1}", self.tenant, self.mean, self.fair)?;
        if self.mean - self.running >= 0.05 {
            write!(f, " ({:.1} running)", self.running)?;
        }
        if self.overcommitted_mb > 0 {
            write!(f, " ({} MB overcommitted)", self.overcommitted_mb)?;
        }
        Ok(())
    }
}

/// Runs a mix, optionally with a bug planted in the scheduler.
///
/// # Errors
/// If a call is rejected, or the scheduler does not become idle.
pub fn measure(mix: &Mix, seed: u64, bug: Option<&'static str>) -> Result<Vec<Share>, String> {
    scheduler_core::PLANTED.set(bug);
    let outcome = simulate(mix, seed);
    scheduler_core::PLANTED.set(None);
    let (task_ms, overcommitted_mb) = outcome?;
    let shares =
        mix.tenants.iter().zip(task_ms).zip(model::fair_tasks(mix)).map(|((tenant, ms), fair)| {
            Share {
                tenant: format!("{}:{:?}", tenant.role, tenant.work),
                running: ms[0] / MEASURED_MS as f64,
                mean: ms[1] / MEASURED_MS as f64,
                fair,
                overcommitted_mb,
                runnable: fair * tenant.efficiency(),
                tolerance: f64::max(fair / 10.0, f64::from(tenant.together())),
            }
        });
    Ok(shares.collect())
}

/// Sums the [holdings](Tenants::holdings) of each tenant over the measured milliseconds. Also returns the most
/// overcommitted megabytes.
fn simulate(mix: &Mix, seed: u64) -> Result<(Vec<[f64; 2]>, u64), String> {
    let (mut tenants, mut task_ms) = (Tenants::new(mix, seed), vec![[0.0; 2]; mix.tenants.len()]);
    let (mut recorder, mut overcommitted_mb) = (controllers::Driver::default(), 0);
    let mut arrivals = 0..mix.tenants.len();
    for elapsed_ms in (0..WARM_UP_MS + MEASURED_MS).step_by(TICK_MS as usize) {
        let world = &mut tenants.leader.cluster.world;
        world.now = world.now.after_ms(TICK_MS);
        if elapsed_ms == WARM_UP_MS + MEASURED_MS / 2 {
            tenants.leader.fail_over();
            recorder = controllers::Driver::default();
        }
        if elapsed_ms.is_multiple_of(INTERVAL_MS) {
            if let Some(position) = arrivals.next() {
                tenants.arrive(position)?;
            }
            undeclared::report(&mut tenants.leader, &mut recorder, mix, elapsed_ms)?;
            tenants.leader.iterate()?;
        }
        tenants.act()?;
        if elapsed_ms >= WARM_UP_MS {
            overcommitted_mb =
                overcommitted_mb.max(undeclared::overcommitted_mb(&tenants.leader, mix));
            for (sum, tasks) in
                task_ms.iter_mut().flatten().zip(tenants.holdings().into_iter().flatten())
            {
                *sum += tasks * TICK_MS as f64;
            }
        }
    }
    Ok((task_ms, overcommitted_mb))
}

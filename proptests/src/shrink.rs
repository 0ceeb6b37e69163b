//! Minimizes a failing plan while it still violates the same invariant.

use crate::bug::Bug;
use crate::plan::Plan;
use crate::run::run;

/// Returns the smallest plan found within `runs` runs that violates the same invariant as `plan`. It removes half of
/// the steps at first, and single steps at last.
pub fn shrink(plan: &Plan, bug: Option<Bug>, runs: usize) -> Plan {
    let Some(broken) = run(plan, bug, false).violation else { return plan.clone() };
    let mut smallest = plan.clone();
    let mut left = runs;
    let mut size = smallest.steps.len().div_ceil(2);
    while size > 0 {
        let mut at = 0;
        while at < smallest.steps.len() && left > 0 {
            left -= 1;
            let smaller = without(&smallest, at, size);
            let still = run(&smaller, bug, false).violation;
            if still.is_some_and(|it| it.invariant == broken.invariant) {
                smallest = smaller;
            } else {
                at += size;
            }
        }
        size = if size == 1 || left == 0 { 0 } else { size.div_ceil(2) };
    }
    smallest
}

/// Removes some steps; the others keep their times.
fn without(plan: &Plan, at: usize, count: usize) -> Plan {
    let mut smaller = plan.clone();
    let end = (at + count).min(smaller.steps.len());
    let gone: u64 = smaller.steps.drain(at..end).map(|step| step.after_ms).sum();
    if let Some(next) = smaller.steps.get_mut(at) {
        next.after_ms += gone;
    }
    smaller
}

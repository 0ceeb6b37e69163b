//! Running totals of an executor's tasks, so that resizing its container does not visit every task.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use protocol::{pb, v1};

use crate::allocation::{Allocation, Limits, scalar};

/// The requests and limits of a set of tasks.
#[derive(Debug, Default)]
pub struct TaskTotals {
    /// Keyed by the encoded [`Amount::kind`].
    amounts: BTreeMap<Vec<u8>, Amount>,
    cpus: LimitSum,
    mem: LimitSum,
}

/// The sum of resources that differ only in their value.
#[derive(Debug, Default)]
struct Amount {
    /// The resource without its value. A volume or a set keeps its value, and is counted instead of summed.
    kind: v1::Resource,
    count: i128,
    thousandths: Option<i128>,
    ranges: BTreeMap<(u64, u64), i128>,
}

#[derive(Debug, Default)]
struct LimitSum {
    limited: i128,
    infinite: i128,
    /// The finite limits, plus the requests of tasks without a limit.
    thousandths: i128,
}

impl TaskTotals {
    pub fn add(&mut self, task: &v1::TaskInfo) {
        self.change(task, 1);
    }

    /// Removes a task that was added.
    pub fn remove(&mut self, task: &v1::TaskInfo) {
        self.change(task, -1);
    }

    /// Returns the allocation of a container with these tasks and an executor. Its limits are as in [`Limits::together`].
    pub fn allocation(&self, executor: &[v1::Resource]) -> Allocation {
        let of_tasks = self.amounts.values().flat_map(Amount::resources);
        let cpus = self.cpus.total(scalar(executor, "cpus"));
        let mem = self.mem.total(scalar(executor, "mem"));
        let resources = executor.iter().cloned().chain(of_tasks).collect();
        Allocation { resources, limits: Limits { cpus, mem }, unreserved: 0 }
    }

    fn change(&mut self, task: &v1::TaskInfo, sign: i128) {
        let limits = Limits::of(task);
        self.cpus.change(limits.cpus, scalar(&task.resources, "cpus"), sign);
        self.mem.change(limits.mem, scalar(&task.resources, "mem"), sign);
        for resource in &task.resources {
            let mut kind = resource.clone();
            let value = kind.scalar.take_if(|_| resource.disk.is_none());
            let ranges = kind.ranges.as_mut().map(|it| std::mem::take(&mut it.range));
            let mut entry = match self.amounts.entry(pb::to_vec(&kind)) {
                Entry::Occupied(entry) => entry,
                Entry::Vacant(entry) => {
                    entry.insert(Amount { kind, ..Amount::default() }).change(value, ranges, sign);
                    continue;
                }
            };
            entry.get_mut().change(value, ranges, sign);
            if entry.get().count == 0 {
                entry.remove();
            }
        }
    }
}

impl Amount {
    fn change(
        &mut self,
        value: Option<v1::value::Scalar>,
        ranges: Option<Vec<v1::value::Range>>,
        sign: i128,
    ) {
        self.count += sign;
        if let Some(scalar) = value {
            *self.thousandths.get_or_insert(0) += sign * thousandths(scalar.value);
        }
        for range in ranges.into_iter().flatten() {
            let count = self.ranges.entry((range.begin, range.end)).or_default();
            *count += sign;
            if *count == 0 {
                self.ranges.remove(&(range.begin, range.end));
            }
        }
    }

    fn resources(&self) -> impl Iterator<Item = v1::Resource> {
        let (mut resource, mut copies) = (self.kind.clone(), 1);
        if let Some(sum) = self.thousandths {
            resource.scalar = Some(v1::value::Scalar { value: sum as f64 / 1000.0 });
        } else if let Some(ranges) = &mut resource.ranges {
            ranges
                .range
                .extend(self.ranges.keys().map(|&(begin, end)| v1::value::Range { begin, end }));
        } else {
            copies = usize::try_from(self.count).unwrap_or(0);
        }
        std::iter::repeat_n(resource, copies)
    }
}

impl LimitSum {
    fn change(&mut self, limit: Option<f64>, request: f64, sign: i128) {
        self.limited += sign * i128::from(limit.is_some());
        match limit.unwrap_or(request) {
            value if value.is_infinite() => self.infinite += sign,
            value => self.thousandths += sign * thousandths(value),
        }
    }

    fn total(&self, executor: f64) -> Option<f64> {
        let finite = (self.thousandths + thousandths(executor)) as f64 / 1000.0;
        (self.limited > 0).then_some(if self.infinite > 0 { f64::INFINITY } else { finite })
    }
}

/// Saturates at 64 bits, so that sums cannot overflow.
fn thousandths(value: f64) -> i128 {
    ((value * 1000.0).round() as i64).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::allocation::ports;

    fn task(number: u32) -> v1::TaskInfo {
        let text = format!("cpus:0.25;mem(r):{number};ports:[{number}-{number}]");
        let resources = protocol::resource::parse(&text, "*").expect("resources");
        let mut task = v1::TaskInfo { resources, ..v1::TaskInfo::default() };
        if number < 10 {
            let value = if number == 3 { f64::INFINITY } else { 1.5 };
            task.limits.insert("cpus".to_owned(), v1::value::Scalar { value });
        }
        task
    }

    #[test]
    fn totals_match_a_sum_over_the_remaining_tasks() {
        let tasks: Vec<_> = (1..40).map(task).collect();
        let (executor, mut totals) = ([v1::Resource::scalar("cpus", 0.5)], TaskTotals::default());
        for task in &tasks {
            totals.add(task);
        }
        for (index, task) in tasks.iter().enumerate() {
            let remaining: Vec<_> = tasks[index..].iter().collect();
            let all = executor.iter().chain(remaining.iter().flat_map(|task| &task.resources));
            let all: Vec<_> = all.cloned().collect();
            let found = totals.allocation(&executor);
            let summary = |it: &[v1::Resource]| (scalar(it, "cpus"), scalar(it, "mem"), ports(it));
            assert_eq!(summary(&found.resources), summary(&all));
            assert_eq!(found.limits, Limits::together(&executor, &remaining));
            assert_eq!(found.resources.len(), 4);
            totals.remove(task);
        }
        assert_eq!(totals.allocation(&executor).resources, executor);
    }
}

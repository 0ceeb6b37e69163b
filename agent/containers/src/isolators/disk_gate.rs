//! Rejects the launches that would add to a shortage of disk space which no eviction can relieve: jobs, whose results
//! are kept, and new images.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_model::sandbox_layout;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::spec::Spec;
use agent_sys::root::Root;
use agent_sys::{disk_space, du};
use task_usage::{Budgets, Layers, prefix_of_task};

use crate::images::pushed::LAYER_PREFIX;

/// The number of layer sizes after which all are measured again.
const SIZES_MAX: usize = 4096;

/// The limits that the agent's disk monitor has set.
#[derive(Debug, Default)]
pub struct DiskGate {
    budgets: Mutex<Budgets>,
    /// The causes, by [`Budgets::owner_of_results`].
    full_results: Mutex<BTreeMap<String, String>>,
    sizes: Mutex<Layers>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl DiskGate {
    pub fn set_budgets(&self, budgets: &Budgets) {
        lock(&self.budgets).clone_from(budgets);
    }

    /// Replaces the owners whose jobs may start no task.
    pub fn set_full_results(&self, causes: BTreeMap<String, String>) {
        *lock(&self.full_results) = causes;
    }

    /// Measures a container's layers from registries, except those below a megabyte. Blocks.
    pub(crate) fn layers(&self, spec: &Spec) -> Layers {
        let mut layers = Layers::new();
        for image in spec.file_system.iter().flat_map(FileSystem::images) {
            for name in image.layers.iter().filter(|name| !name.starts_with(LAYER_PREFIX)) {
                let known = lock(&self.sizes).get(name).copied();
                let measure =
                    || Some(du::measure(&image.store.join(name), false).ok()?.bytes >> 20);
                layers.extend(known.or_else(measure).map(|size| (name.clone(), size)));
            }
        }
        let mut sizes = lock(&self.sizes);
        if sizes.len() > SIZES_MAX {
            sizes.clear();
        }
        sizes.extend(layers.clone());
        layers.retain(|_, size| *size > 0);
        layers
    }

    /// Returns why the task that would get this sandbox has to wait for disk space.
    pub(crate) fn shortage(&self, sandbox: &Path) -> Option<String> {
        let (framework, task) = sandbox_layout::executor_of(sandbox)?;
        let owner = lock(&self.budgets).owner_of_results(framework, task)?;
        if let Some(cause) = lock(&self.full_results).get(owner) {
            return Some(format!(
                "{cause}; fetch them and remove their jobs, or provide more space"
            ));
        }
        // An array can use up the reserve between two scans. A single task may be the one that deletes files.
        let is_later_index = task.rsplit_once('.').is_some_and(|(_, index)| index != "0");
        let mut ancestors = sandbox.ancestors().filter(|_| is_later_index);
        let disk = ancestors.find_map(|directory| Root::open(directory).ok())?;
        let cause = "the work directory's disk is almost out of space or inodes";
        disk_space::check(0, disk).is_err().then(|| cause.to_owned())
    }

    /// Returns why a container's image must not be used. Blocks.
    pub(super) fn rejection(&self, spec: &Spec) -> Option<String> {
        let (framework, task) = sandbox_layout::executor_of(&spec.directory)?;
        let budgets = lock(&self.budgets);
        let namespace = prefix_of_task(task).filter(|_| framework == budgets.framework)?;
        let budget = budgets.disk.get(namespace)?.clone();
        drop(budgets);
        let total = budget.exceeded_by(&self.layers(spec))?;
        Some(format!(
            "with this image, the images of namespace '{namespace}' would use {total}MB of its quota of disk:{}",
            budget.quota
        ))
    }
}

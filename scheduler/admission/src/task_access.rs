//! Decides what a principal may do with the tasks of a framework, apart from what the ACLs allow.

use platform_state::namespaces::prefix_of_task;
use protocol::access::Rights;
use statemachine::framework::Framework;
use statemachine::framework_capability::EVACUATES_TASKS;
use statemachine::task::Task;
use statemachine::{FrameworkId, State, TaskKey, Time};

use crate::error::Error;
use crate::permissions;

/// What a member does to a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskAccess {
    /// Reads its output and its sandbox.
    Read,
    /// Kills it.
    Kill,
    /// Runs commands in its container, or connects to its ports.
    Enter,
}

/// How a principal is related to a framework, a task or an executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// It is a viewer of the namespace, and reads masked definitions.
    Viewer,
    /// It is an operator of the namespace.
    Operator,
    /// It runs the framework, as an identity of the namespace or as a principal of `mesolith framework create`.
    Owner,
}

impl Relation {
    /// Returns the relation to a framework, which also holds for all its tasks and executors.
    pub fn of_framework(rights: &Rights, framework: &Framework) -> Option<Self> {
        if let Some(tenant) = framework.tenant() {
            let is_current = rights.creation_time(&tenant.namespace) == tenant.created_at.0;
            let as_member = Self::of_namespace(rights, &tenant.namespace).filter(|_| is_current);
            // What an administrator views depends on the ACLs.
            let is_identity = || {
                permissions::may_view_tenant(rights, tenant)
                    && !permissions::is_administrator(rights)
            };
            return as_member.or_else(|| is_identity().then_some(Self::Owner));
        }
        let is_owner = rights.owns_framework(framework.description.principal.as_deref());
        (is_owner && !is_built_in(framework)).then_some(Self::Owner)
    }

    /// Returns the relation to an executor, or to a task that the state no longer has. Only the ids of the built-in
    /// scheduler name a namespace, because another framework can choose any.
    pub fn of_id(rights: &Rights, framework: &Framework, id: &str) -> Option<Self> {
        if is_built_in(framework) {
            Self::of_namespace(rights, prefix_of_task(id)?)
        } else {
            Self::of_framework(rights, framework)
        }
    }

    /// Returns the relation to a task.
    pub fn of_task(rights: &Rights, framework: &Framework, task: &Task) -> Option<Self> {
        let relation = Self::of_id(rights, framework, &task.key.task)?;
        (!is_built_in(framework) || !predates_namespace(rights, task)).then_some(relation)
    }

    fn of_namespace(rights: &Rights, name: &str) -> Option<Self> {
        let level = if rights.is_operator_of(name) { Self::Operator } else { Self::Viewer };
        rights.is_member_of(name).then_some(level)
    }
}

/// Returns whether the built-in scheduler runs a framework, or ran it.
fn is_built_in(framework: &Framework) -> bool {
    framework.description.capabilities.has(EVACUATES_TASKS)
}

/// Returns whether a task of the built-in scheduler is from an earlier owner of its namespace's name. A namespace takes
/// over only the unconfined tasks that have not completed when it is created.
fn predates_namespace(rights: &Rights, task: &Task) -> bool {
    let created_at = Time(prefix_of_task(&task.key.task).map_or(0, |it| rights.creation_time(it)));
    task.launched_at < created_at
        && (task.completed_at.is_some_and(|at| at < created_at)
            || scheduler_render::has_confinement(&task.payload))
}

/// Checks that the principal is an administrator, or that its [`Relation`] gives it this access to the newest task with an id.
pub fn authorize_task(
    rights: &Rights,
    cluster: &State,
    (framework, id): (FrameworkId, &str),
    access: TaskAccess,
) -> Result<(), Error> {
    if permissions::is_administrator(rights) {
        return Ok(());
    }
    let unknown = || Error::NotFound(format!("Task '{id}' does not exist"));
    let mut removed = cluster.completed_frameworks.iter().map(|removed| &removed.framework);
    let owner =
        cluster.frameworks.get(&framework).or_else(|| removed.find(|it| it.id == framework));
    let (owner, key) = (owner.ok_or_else(unknown)?, TaskKey { framework, task: id.into() });
    let active = cluster.tasks.get(&key);
    let relation = match active.or_else(|| owner.completed.iter().rev().find(|it| it.key == key)) {
        Some(task) => Relation::of_task(rights, owner, task),
        None => Relation::of_id(rights, owner, id),
    };
    match (relation.ok_or_else(unknown)?, access) {
        (_, TaskAccess::Read) | (Relation::Operator, TaskAccess::Kill) => Ok(()),
        (Relation::Operator, TaskAccess::Enter) => {
            if active.is_some_and(|task| scheduler_render::is_confined(&task.payload)) {
                return Ok(());
            }
            Err(Error::Forbidden(format!(
                "Not authorized {}: the task has ended, or is not confined to its namespace",
                permissions::name(rights)
            )))
        }
        (Relation::Viewer, _) => Err(Error::Forbidden(permissions::denial(rights))),
        // It has the scheduler API for that.
        (Relation::Owner, _) => Err(unknown()),
    }
}

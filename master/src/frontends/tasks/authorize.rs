//! Authorizes access to one task or volume, by the ACLs, by membership in its namespace, or as its framework.

use protocol::access::Action;
use scheduler_api::{Error, TaskAccess};
use scheduler_core::volumes::Listed;
use statemachine::TaskKey;
use statemachine::framework::Framework;
use statemachine::task::Task;

use crate::auth::Permissions;
use crate::frontends::http::body::ApiError;
use crate::service::builtin::Snapshot;
use crate::service::master::Master;

/// What an agent requires of a client that runs a command in a container. With `run_tasks`, a principal gains nothing
/// by entering a container that it could not have launched.
const ENTERING: [Action; 7] = [
    Action::RunTasks,
    Action::LaunchNestedContainerSessionsUnderParentWithUser,
    Action::LaunchNestedContainerSessionsAsUser,
    Action::AttachContainersInput,
    Action::AttachContainersOutput,
    Action::WaitNestedContainers,
    Action::AccessSandboxes,
];

/// A task that a client names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Named<'a> {
    pub(crate) framework: &'a str,
    pub(crate) task: &'a str,
    /// The user that it runs as.
    pub(crate) user: &'a str,
}

impl Named<'_> {
    /// Authorizes reading the sandbox. Returns whether that includes the task's volumes, which a viewer may not read.
    pub(crate) fn check_read(
        self,
        master: &Master,
        permissions: &Permissions,
    ) -> Result<bool, ApiError> {
        let Err(denial) = permissions.check(Action::AccessSandboxes, Some(self.user)) else {
            return Ok(true);
        };
        self.check_member(master, permissions, TaskAccess::Read, denial)?;
        Ok(self.check_member(master, permissions, TaskAccess::Enter, String::new()).is_ok())
    }

    /// Authorizes a command, a terminal or a forwarded port. `as_user` is the command's own user.
    pub(super) fn check_enter(
        self,
        master: &Master,
        permissions: &Permissions,
        (task, as_user): (&Task, Option<&str>),
    ) -> Result<(), ApiError> {
        // Root has its privileges with any group.
        let as_user = as_user.map(|it| if it.starts_with("root:") { "root" } else { it });
        if as_user.is_some_and(|it| it != self.user && matches!(it, "root" | "0"))
            && !master.config.root_submissions
        {
            return Err(ApiError::Forbidden(
                "Commands may not run as root (--root-submissions=false)".into(),
            ));
        }
        let check_user =
            |user| ENTERING.into_iter().try_for_each(|it| permissions.check(it, Some(user)));
        let by_acls = [self.user].into_iter().chain(as_user).try_for_each(check_user);
        let by_acls =
            by_acls.and_then(|()| permissions.check(Action::RegisterFrameworks, Some(&task.role)));
        by_acls.or_else(|denial| self.check_member(master, permissions, TaskAccess::Enter, denial))
    }

    /// Fails with the ACLs' `denial` unless the task belongs to a namespace of the principal.
    pub(crate) fn check_member(
        self,
        master: &Master,
        permissions: &Permissions,
        access: TaskAccess,
        denial: String,
    ) -> Result<(), ApiError> {
        let snapshot = Snapshot::latest(master);
        let state = &snapshot.machines.cluster.state;
        let framework = state.framework_by_wire_id(self.framework);
        let framework =
            framework.filter(|_| permissions.namespaces().next().is_some()).filter(|owner| {
                let key = TaskKey { framework: owner.id, task: self.task.into() };
                let task = state
                    .tasks
                    .get(&key)
                    .or_else(|| owner.completed.iter().rev().find(|it| it.key == key));
                !task.is_some_and(|it| permissions.predates_namespace(it))
            });
        match framework.map(|it| {
            snapshot.context(master, permissions).authorize_task(it.id, self.task, access)
        }) {
            Some(Ok(())) => Ok(()),
            Some(Err(Error::Forbidden(text))) => Err(ApiError::Forbidden(text)),
            _ => Err(ApiError::Forbidden(denial)),
        }
    }
}

/// Returns whether a framework runs under the client's principal, which `framework create` has created. It may read its
/// tasks' sandboxes. An ACL could not express that, because frameworks can share a Unix user.
pub(super) fn is_own_framework(
    master: &Master,
    permissions: &Permissions,
    framework: &Framework,
) -> bool {
    permissions.principal().is_some_and(|principal| {
        framework.description.principal.as_deref() == Some(principal)
            && master
                .committed
                .machines()
                .scheduler
                .platform
                .namespaces
                .frameworks()
                .contains_key(principal)
    })
}

/// Authorizes the export or the import of a volume. Its files can belong to any user, and an archive chooses their owners.
pub(super) fn check_volume(
    permissions: &Permissions,
    volume: &Listed,
    is_import: bool,
) -> Result<(), ApiError> {
    let namespace = platform_state::namespaces::prefix_of(volume.service.as_str());
    if permissions.is_operator_of(namespace) {
        return Ok(());
    }
    let check = || {
        permissions.check(Action::RegisterFrameworks, Some(&volume.role))?;
        permissions.0.check_all(Action::AccessSandboxes)?;
        let actions = [Action::RunTasks, Action::LaunchStandaloneContainers];
        actions
            .into_iter()
            .filter(|_| is_import)
            .try_for_each(|it| permissions.check(it, Some("root")))
    };
    let for_viewer = format!("Only an operator of {namespace} may export and import its volumes");
    check().map_err(|denial| {
        ApiError::Forbidden(if permissions.is_member_of(namespace) { for_viewer } else { denial })
    })
}

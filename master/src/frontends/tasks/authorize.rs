//! Authorizes access to one task or volume, by the ACLs, by membership in its namespace, or as its framework.

use protocol::access::Action;
use scheduler_api::permissions::is_administrator;
use scheduler_api::{Error, Relation, TaskAccess, authorize_task};
use scheduler_core::volumes::Listed;
use statemachine::task::Task;

use crate::auth::Permissions;
use crate::frontends::http::body::ApiError;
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
        let state = master.committed.state();
        let framework = state.framework_by_wire_id(self.framework);
        let relation = framework.and_then(|it| Relation::of_framework(permissions, it));
        Ok(relation == Some(Relation::Owner)
            || self.check_member(master, permissions, TaskAccess::Enter, String::new()).is_ok())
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

    /// Fails with the ACLs' `denial` unless the principal's [`Relation`] to the task allows the access.
    pub(crate) fn check_member(
        self,
        master: &Master,
        permissions: &Permissions,
        access: TaskAccess,
        denial: String,
    ) -> Result<(), ApiError> {
        let state = master.committed.state();
        // The ACLs can deny a task to an administrator that is no member.
        let may_be_related =
            permissions.namespaces().next().is_some() || !is_administrator(permissions);
        let framework = state.framework_ids.get(self.framework).filter(|_| may_be_related);
        match framework.map(|id| authorize_task(permissions, &state, (*id, self.task), access)) {
            Some(Ok(())) => Ok(()),
            Some(Err(Error::Forbidden(text))) => Err(ApiError::Forbidden(text)),
            _ => Err(ApiError::Forbidden(denial)),
        }
    }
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

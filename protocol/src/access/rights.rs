//! Permission checks for one principal.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::acls::USE_PRIORITIES;
use super::{Acls, Action};
use crate::v1::{CommandInfo, TaskInfo};

/// The permissions of one principal. Without ACLs, everything is allowed.
#[derive(Clone, Debug, Default)]
pub struct Rights {
    acls: Option<Arc<Acls>>,
    principal: Option<Arc<str>>,
    /// The namespaces that the principal may view, each with whether it may also change it.
    namespaces: Option<Arc<BTreeMap<Arc<str>, bool>>>,
    /// When each of those was created, in Unix milliseconds.
    creation_times: Option<Arc<BTreeMap<Arc<str>, u64>>>,
    /// The namespace whose frameworks the principal may run and read, without being a member.
    identity_of: Option<Arc<str>>,
    /// Whether the principal may view the frameworks that run under it.
    views_own_frameworks: bool,
}

impl Rights {
    /// Allows everything.
    pub const ALL: Self = Self {
        acls: None,
        principal: None,
        namespaces: None,
        creation_times: None,
        identity_of: None,
        views_own_frameworks: false,
    };

    /// Creates the permissions of a principal, or of an unauthenticated client.
    pub fn new(acls: Option<Arc<Acls>>, principal: Option<Arc<str>>) -> Self {
        Self { acls, principal, ..Self::ALL }
    }

    /// Makes the principal a member of namespaces, each with whether it may change it. A member may view a namespace's
    /// role and quota, whatever the ACLs say.
    #[must_use]
    pub fn with_namespaces(self, namespaces: impl IntoIterator<Item = (Arc<str>, bool)>) -> Self {
        let namespaces: BTreeMap<_, _> = namespaces.into_iter().collect();
        Self { namespaces: (!namespaces.is_empty()).then(|| Arc::new(namespaces)), ..self }
    }

    /// Makes the principal an identity of a namespace, which may run and read only its frameworks.
    #[must_use]
    pub fn with_identity_of(self, namespace: Arc<str>) -> Self {
        Self { identity_of: Some(namespace), ..self }
    }

    /// Returns the namespace that the principal is an identity of.
    pub fn identity_of(&self) -> Option<&str> {
        self.identity_of.as_deref()
    }

    /// Adds when the principal's namespaces were created, in Unix milliseconds. A name may have had another owner before.
    #[must_use]
    pub fn with_creation_times(self, times: impl IntoIterator<Item = (Arc<str>, u64)>) -> Self {
        Self { creation_times: Some(Arc::new(times.into_iter().collect())), ..self }
    }

    /// Lets the principal view the frameworks that run under it. An ACL cannot express that, because frameworks can share a
    /// Unix user.
    #[must_use]
    pub fn with_own_frameworks(self) -> Self {
        Self { views_own_frameworks: true, ..self }
    }

    /// Returns whether [`Self::with_own_frameworks`] covers a framework of this principal.
    pub fn owns_framework(&self, principal: Option<&str>) -> bool {
        self.views_own_frameworks && principal.is_some() && principal == self.principal()
    }

    /// Returns when a namespace of the principal was created, or 0 if that is unknown.
    pub fn creation_time(&self, namespace: &str) -> u64 {
        self.creation_times.as_ref().and_then(|all| all.get(namespace).copied()).unwrap_or(0)
    }

    /// Returns the authenticated principal.
    pub fn principal(&self) -> Option<&str> {
        self.principal.as_deref()
    }

    /// Iterates over the namespaces that the principal is a member of, each with whether it may change it.
    pub fn namespaces(&self) -> impl Iterator<Item = (&str, bool)> {
        self.namespaces.iter().flat_map(|all| all.iter()).map(|(name, it)| (&**name, *it))
    }

    /// Returns whether the principal is a viewer or an operator of a namespace.
    pub fn is_member_of(&self, namespace: &str) -> bool {
        self.namespaces.as_ref().is_some_and(|all| all.contains_key(namespace))
    }

    /// Returns whether the principal is an operator of a namespace.
    pub fn is_operator_of(&self, namespace: &str) -> bool {
        self.namespaces.as_ref().is_some_and(|all| all.get(namespace) == Some(&true))
    }

    /// Returns whether `action` is allowed on `object`, or on unspecified objects if it is `None`.
    pub fn may(&self, action: Action, object: Option<&str>) -> bool {
        let principal = self.principal.as_deref();
        let is_own = |role: &str| self.is_member_of(role.split('/').next().unwrap_or(role));
        self.acls.as_ref().is_none_or(|acls| acls.allow(action, principal, object))
            || (matches!(action, Action::ViewRoles | Action::GetQuotas)
                && object.is_some_and(is_own))
    }

    /// Returns whether `action` is allowed on every object. Unlike [`may`](Self::may) without an object, this honors
    /// denials of individual objects.
    pub fn may_all(&self, action: Action) -> bool {
        let principal = self.principal.as_deref();
        self.acls.as_ref().is_none_or(|acls| acls.allow_all(action, principal))
    }

    /// Returns whether `action` is allowed on at least one object.
    pub fn may_any(&self, action: Action) -> bool {
        let principal = self.principal.as_deref();
        self.acls.as_ref().is_none_or(|acls| acls.allow_any(action, principal))
    }

    /// Like [`may`](Self::may), but returns a message for the client on denial.
    pub fn check(&self, action: Action, object: Option<&str>) -> Result<(), String> {
        if self.may(action, object) { Ok(()) } else { Err(self.denial(action, object)) }
    }

    /// Like [`may_all`](Self::may_all), but returns a message for the client on denial.
    pub fn check_all(&self, action: Action) -> Result<(), String> {
        if self.may_all(action) { Ok(()) } else { Err(self.denial(action, None)) }
    }

    /// Checks that the principal may give a service or job this priority.
    pub fn check_priority(&self, priority: i32) -> Result<(), String> {
        let principal = self.principal.as_deref();
        if self.acls.as_ref().is_none_or(|acls| acls.allow_priority(principal, priority)) {
            return Ok(());
        }
        Err(self.named_denial((USE_PRIORITIES, "priorities"), Some(&priority.to_string())))
    }

    fn denial(&self, action: Action, object: Option<&str>) -> String {
        self.named_denial((action.name(), action.objects()), object)
    }

    fn named_denial(&self, (name, objects): (&str, &str), object: Option<&str>) -> String {
        let principal = self.principal.as_ref();
        let principal = principal
            .map_or("without a principal".to_owned(), |principal| format!("as '{principal}'"));
        let object = object.map_or_else(|| "all".to_owned(), |object| format!("'{object}'"));
        format!("Not authorized {principal}: '{name}' does not allow it for {objects} {object}")
    }

    /// Checks that a framework of `user` may run a task and its executor, each as the user that its command names.
    /// Mesos checks only one of the two.
    pub fn check_task(&self, user: &str, task: &TaskInfo) -> Result<(), String> {
        let executor = task.executor.as_ref().and_then(|executor| executor.command.as_ref());
        match (&task.command, executor) {
            (None, None) => self.check_command(user, None),
            (own, executor) => {
                let mut commands = own.iter().chain(executor);
                commands.try_for_each(|command| self.check_command(user, Some(command)))
            }
        }
    }

    /// Checks that a framework of `user` may run a command.
    pub fn check_command(&self, user: &str, command: Option<&CommandInfo>) -> Result<(), String> {
        self.check(Action::RunTasks, Some(runs_as(command, user)))
    }

    /// Returns a cache key suffix that separates this principal's responses from others'. It is empty without ACLs.
    pub fn whose(&self) -> String {
        let principal = self.principal.as_deref();
        match (&self.acls, &self.namespaces) {
            (None, _) => String::new(),
            (Some(_), None) if self.identity_of.is_some() => {
                format!(" for {principal:?} since {:?}", self.creation_times)
            }
            (Some(_), None) => format!(" for {principal:?}"),
            (Some(_), Some(namespaces)) => {
                format!(" for {principal:?} in {namespaces:?} since {:?}", self.creation_times)
            }
        }
    }
}

/// Returns the user that a command runs as: its own, else `user`, else root.
pub fn runs_as<'a>(command: Option<&'a CommandInfo>, user: &'a str) -> &'a str {
    user_of(command).unwrap_or(if user.is_empty() { "root" } else { user })
}

/// Returns the user that a command names. An empty name counts as unset.
pub fn user_of(command: Option<&CommandInfo>) -> Option<&str> {
    command.and_then(|command| command.user.as_deref()).filter(|user| !user.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::ExecutorInfo;

    #[test]
    fn the_users_of_both_task_and_executor_are_authorized() {
        let acls = r#"{"run_tasks":[{"principals":{"type":"ANY"},"users":{"values":["web"]}},
            {"principals":{"type":"NONE"},"users":{"type":"ANY"}}]}"#;
        let rights = Rights::new(Some(Arc::new(acls.parse().expect("valid ACLs"))), None);
        let command = |user: &str| {
            let user = (user != "-").then(|| user.to_owned());
            Some(CommandInfo { user, ..CommandInfo::default() })
        };
        // Takes the users of the framework, the task's command and the executor's command. `-` means unset.
        let check = |framework: &str, own: Option<&str>, executor: Option<&str>, expected| {
            let executor = executor
                .map(|user| ExecutorInfo { command: command(user), ..ExecutorInfo::default() });
            let own = own.and_then(command);
            let task = TaskInfo { command: own, executor, ..TaskInfo::default() };
            let found = rights.check_task(framework, &task).is_ok();
            assert_eq!(found, expected, "{framework} {task:?}");
        };
        check("web", Some("-"), None, true);
        check("web", Some(""), None, true);
        check("web", Some("root"), None, false);
        check("root", Some("web"), None, true);
        check("", Some("-"), None, false);
        check("root", None, Some("web"), true);
        check("web", None, Some("root"), false);
        check("root", Some("web"), Some("-"), false);
        check("root", None, None, false);
    }
}

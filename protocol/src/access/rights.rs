//! Permission checks for one principal.

use std::sync::Arc;

use super::{Acls, Action};
use crate::v1::{CommandInfo, TaskInfo};

/// What one principal may do; all, if there are no access control lists (semantics 303).
#[derive(Clone, Debug, Default)]
pub struct Rights {
    acls: Option<Arc<Acls>>,
    principal: Option<Arc<str>>,
}

impl Rights {
    /// Those of everybody, without lists.
    pub const ALL: Self = Self { acls: None, principal: None };

    /// Those of a principal, or of who has not proven to be one.
    pub fn new(acls: Option<Arc<Acls>>, principal: Option<Arc<str>>) -> Self {
        Self { acls, principal }
    }

    /// Whether he may do `action` to `object`, or to whatever there is.
    pub fn may(&self, action: Action, object: Option<&str>) -> bool {
        let principal = self.principal.as_deref();
        self.acls.as_ref().is_none_or(|acls| acls.allow(action, principal, object))
    }

    /// Whether he may do `action` to everything there is. Unlike [`may`](Self::may) without an object, this heeds what
    /// is forbidden for single objects.
    pub fn may_all(&self, action: Action) -> bool {
        let principal = self.principal.as_deref();
        self.acls.as_ref().is_none_or(|acls| acls.allow_all(action, principal))
    }

    /// Like [`may`](Self::may).
    ///
    /// # Errors
    /// He may not: in words for him.
    pub fn check(&self, action: Action, object: Option<&str>) -> Result<(), String> {
        if self.may(action, object) { Ok(()) } else { Err(self.refusal(action, object)) }
    }

    /// Like [`may_all`](Self::may_all).
    ///
    /// # Errors
    /// He may not: in words for him.
    pub fn check_all(&self, action: Action) -> Result<(), String> {
        if self.may_all(action) { Ok(()) } else { Err(self.refusal(action, None)) }
    }

    fn refusal(&self, action: Action, object: Option<&str>) -> String {
        let who = self.principal.as_ref();
        let who = who.map_or("without a principal".to_owned(), |who| format!("as '{who}'"));
        let (name, objects) = (action.name(), action.objects());
        let object = object.map_or_else(|| "all".to_owned(), |object| format!("'{object}'"));
        format!("Not authorized {who}: '{name}' does not allow it for {objects} {object}")
    }

    /// Whether a framework of `user` may run a task and its executor, each as the user that its command names (semantics
    /// 304). Mesos asks for one of them only.
    ///
    /// # Errors
    /// As [`check`](Self::check).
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

    /// Whether a framework of `user` may run a command.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_command(&self, user: &str, command: Option<&CommandInfo>) -> Result<(), String> {
        self.check(Action::RunTasks, Some(runs_as(command, user)))
    }

    /// Tells answers for him from those for others; nothing if all have the same rights.
    pub fn whose(&self) -> String {
        let who = self.principal.as_deref();
        self.acls.as_ref().map_or_else(String::new, |_| format!(" for {who:?}"))
    }
}

/// As whom a command of somebody's runs: who names nobody runs as the agent itself does.
pub fn runs_as<'a>(command: Option<&'a CommandInfo>, user: &'a str) -> &'a str {
    user_of(command).unwrap_or(if user.is_empty() { "root" } else { user })
}

/// The user that a command names; an empty name is none.
pub fn user_of(command: Option<&CommandInfo>) -> Option<&str> {
    command.and_then(|command| command.user.as_deref()).filter(|user| !user.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::ExecutorInfo;

    /// semantics 304
    #[test]
    fn whoever_runs_of_a_task_is_looked_at() {
        let acls = r#"{"run_tasks":[{"principals":{"type":"ANY"},"users":{"values":["web"]}},
            {"principals":{"type":"NONE"},"users":{"type":"ANY"}}]}"#;
        let rights = Rights::new(Some(Arc::new(acls.parse().expect("lists"))), None);
        let command = |user: &str| {
            let user = (user != "-").then(|| user.to_owned());
            Some(CommandInfo { user, ..CommandInfo::default() })
        };
        // the user of the framework, of the task's command and of its executor's, `-` for none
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

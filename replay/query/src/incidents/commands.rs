//! Shows the commands that clients have run, which can contain passwords, only to those who may run commands there.

use platform_state::Sealed;
use platform_state::audit::{Access, EXEC};
use protocol::redact::uri_passwords;
use scheduler_core::model::JobSpec;
use scheduler_core::template::Command;
use statemachine::Context;

/// What only a running master has.
pub struct Live<'a> {
    /// Returns whether the client may read the commands that were run in a workload.
    pub may_read: &'a dyn Fn(&str) -> bool,
    /// Decrypts such a command.
    pub open: &'a dyn Fn(&Sealed) -> Option<String>,
    /// Has the settings of the allocator.
    pub context: Context,
    /// Returns whether the problem of the open condition with this key is absent now.
    pub is_clearing: &'a dyn Fn(&str) -> bool,
}

impl std::fmt::Debug for Live<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Live").finish_non_exhaustive()
    }
}

/// Returns the detail of an access as the client may read it.
pub(super) fn detail(live: Option<&Live<'_>>, access: &Access, sealed: Option<&Sealed>) -> String {
    let live = live.filter(|live| access.action == EXEC && (live.may_read)(&access.workload));
    let whole = live.and_then(|live| sealed.map_or_else(|| Some(access.detail.clone()), live.open));
    whole.unwrap_or_else(|| access.public_detail())
}

/// Returns the command of a job, if the client may read it.
pub(super) fn of_job(live: Option<&Live<'_>>, job: &str, spec: &JobSpec) -> Option<String> {
    live.filter(|live| (live.may_read)(job))?;
    let text = match &spec.task.template.containers.first()?.command {
        Command::Shell(text) => text.clone(),
        Command::Exec { program, arguments, .. } => format!("{program} {}", arguments.join(" ")),
        Command::Entrypoint(arguments) => arguments.join(" "),
    };
    Some(uri_passwords(text.trim()).into_owned()).filter(|text| !text.is_empty())
}

//! Describes what a service waits for now. Waiting causes no event, so only a running master can add it to a report.

use event_log::incidents::Incident;
use platform_state::conditions::Code;
use protocol::redact::uri_passwords;
use scheduler_core::model::Path;
use scheduler_core::services::Status;
use scheduler_core::waits::Wait;
use scheduler_core::{State, View};

/// Lists the wait of a service for missing instances, and that of a planned stop for its member set.
pub fn current_waits(state: &State, view: View<'_>, id: &Path, status: &Status) -> Vec<Incident> {
    let describe = |code: Code, summary: &str, wait: Option<&Wait>| {
        let cause = wait.map_or_else(|| "its instances are starting".to_owned(), Wait::to_string);
        Incident {
            cause: Some(uri_passwords(&cause).into_owned()),
            is_description: wait.is_none(),
            ..Incident::of(code, id.as_str(), summary, view.now.0)
        }
    };
    let (mut found, mut turn) = (Vec::new(), status.turn.clone().map(Wait::Turn));
    if status.serving < status.desired {
        let wait = status.wait(state, view);
        let summary = format!("has {} of {} instances now", status.serving, status.desired);
        found.push(describe(Code::WAITING, &summary, wait.as_ref()));
        turn.take_if(|turn| wait.as_ref() == Some(&*turn));
    }
    found.extend(
        turn.map(|turn| describe(Code::MEMBER_SET, "waits to stop a member now", Some(&turn))),
    );
    found
}

//! Divides a release into the changes of services and of jobs that it makes later, so that each is admitted like any other.

use std::borrow::Cow;

use scheduler_admission::{Command, Request};
use scheduler_core::model::operations::Work;
use scheduler_core::{jobs, services};

use super::condition;

/// Returns the parts of a command, each with the parameters that apply to it. Any other command is its own only part.
pub(super) fn of<'a>(
    command: &'a Command,
    request: &'a Request,
) -> Vec<(Cow<'a, Command>, Cow<'a, Request>)> {
    if let Command::Services(services::Command::StartOperation(submission)) = command
        && let Work::Copy(copy) = &submission.work
    {
        let change = Command::Services(services::Command::Change(copy.release().change()));
        return vec![(Cow::Owned(change), Cow::Borrowed(request))];
    }
    let Command::Services(services::Command::StartRelease(proposal)) = command else {
        return vec![(Cow::Borrowed(command), Cow::Borrowed(request))];
    };
    let part = |command: Command| {
        let (mut own, has_ids) = (request.clone(), matches!(command, Command::Services(_)));
        own.query.retain(|(name, value)| {
            name != condition::PARAMETER
                || !value.contains('@')
                || value.starts_with('/') == has_ids
        });
        (Cow::Owned(command), Cow::Owned(own))
    };
    let (wanted, mut parts) = (&proposal.request, Vec::new());
    if wanted.services.len() + wanted.removed.len() > 0 {
        parts.push(part(Command::Services(services::Command::Change(proposal.change()))));
    }
    if wanted.jobs.len() + wanted.removed_jobs.len() > 0 {
        parts.push(part(Command::Jobs(jobs::Command::Change {
            defined: wanted.jobs.clone(),
            deleted: wanted.removed_jobs.clone(),
        })));
    }
    parts
}

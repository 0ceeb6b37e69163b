//! Finds the cause of a failed command.

use std::io::{self, ErrorKind};

use replay::{JournalError, PastError, WhatIfError, WhyError};

pub(super) fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|error: &io::Error| error.kind() == ErrorKind::BrokenPipe)
}

/// Returns the journal error behind a failure, if any.
pub(super) fn journal_error(error: &anyhow::Error) -> Option<&JournalError> {
    let past = match (error.downcast_ref(), error.downcast_ref()) {
        (Some(WhyError::Past(past)), _) | (_, Some(WhatIfError::Past(past))) => Some(past),
        _ => error.downcast_ref(),
    };
    match past {
        Some(PastError::Journal(error)) => Some(error),
        _ => error.downcast_ref(),
    }
}

//! Completes the reports that earlier releases have left in checkpoints and journals.

/// Returns whether a summary of skipped edits is about more than deletions. Release 0.4.0 reported only the summary.
pub fn has_stale_files(summary: &str) -> bool {
    !summary.starts_with(task_preparation::replica::KEPT_FILES)
}

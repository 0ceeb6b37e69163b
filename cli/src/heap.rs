//! Returns freed memory to the kernel. mimalloc does so only while it allocates, so an idle daemon would keep its peak.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// About as long as mimalloc keeps free pages in a busy process.
const TRIM_INTERVAL: Duration = Duration::from_secs(4);

/// Keeps unused parts of huge pages from being resident, unless the operator wants those pages.
pub(crate) fn disable_huge_pages() {
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_some() {
        return;
    }
    if let Err(error) = agent::disable_huge_pages() {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
    mimalloc::option_set(mimalloc::sys::mi_option_allow_thp, 0);
}

/// Releases the free pages of the process and of this thread, unless the thread has done so recently.
pub(crate) fn trim() {
    thread_local!(static TRIMMED_AT: Cell<Option<Instant>> = const { Cell::new(None) });
    if TRIMMED_AT.get().is_none_or(|time| time.elapsed() >= TRIM_INTERVAL) {
        TRIMMED_AT.set(Some(Instant::now()));
        mimalloc::collect(true);
    }
}

//! The rules for the settings of a member set.

use scheduler_core::template::{Members, Template};

use super::{Errors, is_label};

const COMMAND_BYTES_MAX: usize = 16 * 1024;

/// Checks that the settings can allow a stop.
pub(super) fn check_members(members: &Members, template: &Template, error: Errors<'_>) {
    let Members { independent, set, max_down, may_stop, ordered: _ } = members;
    if *independent && *members != (Members { independent: true, ..Members::default() }) {
        error("lifecycle/members/independent", "excludes the other settings");
    }
    if set.as_ref().is_some_and(|name| !is_label(name)) {
        error("lifecycle/members/set", "must be a name of lowercase letters, digits and hyphens");
    }
    if *max_down == Some(0) {
        error("lifecycle/members/maxDown", "must be at least 1, or no member could ever stop");
    }
    if !may_stop.is_empty() && template.pod.is_some() {
        error("lifecycle/members/mayStop", "is not supported in a pod");
    }
    if may_stop.first().is_some_and(String::is_empty)
        || may_stop.iter().any(|word| word.contains('\0'))
        || may_stop.concat().len() > COMMAND_BYTES_MAX
    {
        let cause = format!("must be a command of at most {COMMAND_BYTES_MAX} bytes, without NUL");
        error("lifecycle/members/mayStop", &cause);
    }
}

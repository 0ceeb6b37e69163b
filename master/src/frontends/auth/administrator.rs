//! Who may administer tokens and single sign-on.

use protocol::access::{Action, Rights};

pub(super) fn is_administrator(rights: &Rights) -> bool {
    check_administrator(rights).is_ok()
}

pub(super) fn check_administrator(rights: &Rights) -> Result<(), String> {
    let actions = [Action::ChangeQuorum, Action::UpdateQuotas, Action::RunTasks];
    actions.into_iter().try_for_each(|it| rights.check_all(it))
}

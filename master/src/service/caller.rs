//! The identity that the journal records with a command.

use statemachine::Principal;

use crate::leader::Caller;

/// Longer principals are truncated, because one is stored with every decision.
const NAME_CHARS_MAX: usize = 128;

/// Identifies a scheduler by the principal of its framework.
pub(crate) fn scheduler(principal: Option<&Principal>) -> Caller {
    let is_long = |it: &&Principal| cut(it).len() < it.len();
    let principal = match principal.filter(is_long) {
        Some(long) => Some(Principal::from(cut(long))),
        None => principal.cloned(),
    };
    Caller { principal, ..Caller::default() }
}

/// Truncates a principal to the recorded length.
pub(crate) fn cut(name: &str) -> &str {
    name.char_indices().nth(NAME_CHARS_MAX).map_or(name, |(end, _)| &name[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_principals_are_truncated() {
        let long = Principal::from("\u{e4}".repeat(1000).as_str());
        let named = |it: &Principal| scheduler(Some(it)).principal.map(|it| it.chars().count());
        assert_eq!(named(&long), Some(NAME_CHARS_MAX));
        assert_eq!(named(&Principal::from("ops")), Some(3));
        assert_eq!(scheduler(None), Caller::default());
    }
}

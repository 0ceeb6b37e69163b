//! Key bindings of the debugger, and the help generated from them.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use replay::{Action, Question, Stride, Way};

const fn key(c: char) -> KeyCode {
    KeyCode::Char(c)
}

/// Each binding's keys, action and help text.
pub(super) const KEYS: &[(&[KeyCode], Action, &str)] = &[
    (&[KeyCode::Down, key('j')], Action::Go(Way::On, Stride::Event), "next event"),
    (&[KeyCode::Up, key('k')], Action::Go(Way::Back, Stride::Event), "previous event"),
    (&[KeyCode::Right, key('l')], Action::Go(Way::On, Stride::Entry), "next entry"),
    (&[KeyCode::Left, key('h')], Action::Go(Way::Back, Stride::Entry), "previous entry"),
    (&[KeyCode::PageDown, key(' ')], Action::Go(Way::On, Stride::Screen), "page down"),
    (&[KeyCode::PageUp, key('b')], Action::Go(Way::Back, Stride::Screen), "page up"),
    (&[KeyCode::Home, key('g')], Action::Go(Way::Back, Stride::All), "first event"),
    (&[KeyCode::End, key('G')], Action::Go(Way::On, Stride::All), "last event"),
    (&[key(':')], Action::Ask(Question::Moment), "go to an index or a time"),
    (&[key('t')], Action::Ask(Question::Task), "run to the next event of a task"),
    (&[key('e')], Action::Ask(Question::Event), "run to the next event of a kind"),
    (&[key('/')], Action::Ask(Question::Text), "search for text"),
    (&[key('v')], Action::Violation, "run to the next invariant violation"),
    (&[key('w')], Action::Ask(Question::Watch), "watch a value: agent S0, task web-1, role eng"),
    (&[key('c')], Action::Change, "run to the next change of a watched value"),
    (&[key('u')], Action::Unwatch, "remove the last watch"),
    (&[key('n')], Action::Again(Way::On), "repeat the search"),
    (&[key('N')], Action::Again(Way::Back), "repeat the search backward"),
    (&[KeyCode::Tab], Action::Look(Way::On), "next pane: changes, frameworks, agents, tasks, …"),
    (&[KeyCode::BackTab], Action::Look(Way::Back), "previous pane"),
    (&[key(']')], Action::Scroll(Way::On), "scroll the lower pane down"),
    (&[key('[')], Action::Scroll(Way::Back), "scroll the lower pane up"),
    (&[key('?')], Action::Help, "this help"),
    (&[KeyCode::Esc], Action::Stop, "stop a search, close the help"),
    (&[key('q')], Action::Quit, "quit"),
];

/// Returns a key's action, if any. While a prompt is open, letters are its input.
pub(super) fn action(pressed: KeyEvent, is_asking: bool) -> Option<Action> {
    if pressed.modifiers.contains(KeyModifiers::CONTROL) {
        return (pressed.code == key('c')).then_some(Action::Quit);
    }
    match pressed.code {
        KeyCode::Char(letter) if is_asking => Some(Action::Type(letter)),
        KeyCode::Backspace if is_asking => Some(Action::Erase),
        KeyCode::Enter if is_asking => Some(Action::Answer),
        code => {
            let known = KEYS.iter().find(|(codes, ..)| codes.contains(&code));
            known.map(|(_, action, _)| *action).filter(|it| !is_asking || *it == Action::Stop)
        }
    }
}

/// Returns one help line per binding.
pub(super) fn help() -> Vec<String> {
    let name = |code: &KeyCode| match code {
        KeyCode::Char(' ') => "Space".to_owned(),
        KeyCode::Char(c) => c.to_string(),
        KeyCode::Down => "↓".to_owned(),
        KeyCode::Up => "↑".to_owned(),
        KeyCode::Right => "→".to_owned(),
        KeyCode::Left => "←".to_owned(),
        other => other.to_string(),
    };
    let line = |(codes, _, text): &(&[KeyCode], Action, &str)| {
        let names: Vec<String> = codes.iter().map(name).collect();
        format!("{:<18}{text}", names.join(", "))
    };
    KEYS.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_one_action() {
        for (codes, expected, text) in KEYS {
            for code in *codes {
                assert_eq!(action(KeyEvent::from(*code), false), Some(*expected), "{text}");
            }
        }
    }
    #[test]
    fn letters_are_input_while_a_prompt_is_open() {
        let check = |code: KeyCode, expected| {
            assert_eq!(action(KeyEvent::from(code), true), expected, "{code}");
        };
        check(key('q'), Some(Action::Type('q')));
        check(KeyCode::Enter, Some(Action::Answer));
        check(KeyCode::Esc, Some(Action::Stop));
        check(KeyCode::Down, None);
    }
}

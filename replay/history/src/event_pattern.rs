//! A compact pattern for the events that a `match` treats alike.
//!
//! The replay crates deny `clippy::wildcard_enum_match_arm`, so every `match` over events names every variant. A new
//! event therefore does not compile until each of them handles it or lists it as irrelevant.

/// Matches any of the named [`Event`](statemachine::Event) variants, ignoring their content.
#[macro_export]
macro_rules! any_of {
    ($($variant:ident),+ $(,)?) => {
        $(::statemachine::Event::$variant(_))|+
    };
}

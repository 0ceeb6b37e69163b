//! Declares the events and commands of a subject.

/// The named values that the event log shows for an event. They never include a secret.
pub type Facts = Vec<(&'static str, String)>;

/// Declares an enum whose variants have names. The journal stores events by name, so none is ever renamed.
macro_rules! named {
    (
        $(#[$outer:meta])* pub enum $enum:ident {
            $($(#[$doc:meta])* $name:ident { $($(#[$meta:meta])* $field:ident: $type:ty),* $(,)? }),* $(,)?
        }
    ) => {
        $(#[$outer])*
        pub enum $enum {
            $($(#[$doc])* $name { $($(#[$meta])* $field: $type),* },)*
        }

        impl $enum {
            /// The names of all kinds.
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// Returns the name of its kind.
            pub fn name(&self) -> &'static str {
                match *self {
                    $(Self::$name { .. } => stringify!($name),)*
                }
            }
        }
    };
}

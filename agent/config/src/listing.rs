//! Formats the agent's own value types for [`protocol_server::listing`].

use clap::ValueEnum;
pub(crate) use protocol_server::listing::{
    list, message, operators, optional_text, path, size, text, tls,
};

/// Implements `Serialize` for types whose value is the text that a closure returns.
macro_rules! listed_as {
    ($($type:ty),+ => |$value:ident| $text:expr) => {$(
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let $value = self;
                to.serialize_str(AsRef::<str>::as_ref(&$text))
            }
        }
    )+};
}
pub(crate) use listed_as;

/// Returns the command-line name of an enum's value.
pub(crate) fn choice(value: &impl ValueEnum) -> String {
    value.to_possible_value().map_or_default(|it| it.get_name().to_owned())
}

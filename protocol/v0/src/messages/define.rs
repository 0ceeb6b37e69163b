//! The macro that declares a v0 message: its prost struct, its name on the wire, and the table by
//! which `protocol::pb` checks required fields, enum values, depth and size.

/// The element type of an optional or repeated field.
pub(super) trait Container {
    type Item;
}

impl<T> Container for Option<T> {
    type Item = T;
}

impl<T> Container for Vec<T> {
    type Item = T;
}

/// Declares messages. Fields are listed by ascending tag.
macro_rules! messages {
    (@required required) => { true };
    (@required $label:ident) => { false };
    (@content required message $type:ty) => { Content::Message(<$type as Checked>::TABLE) };
    (@content $label:ident message $type:ty) => {
        Content::Message(<<$type as Container>::Item as Checked>::TABLE)
    };
    (@content $label:ident $kind:ident $type:ty) => { Content::Plain };
    (@name $name:ident) => { concat!("mesos.internal.", stringify!($name), "Message") };
    (@name $name:ident $wire:literal) => { $wire };
    ($(
        $(#[$doc:meta])*
        $name:ident $(= $wire:literal)? { $($tag:tt $label:ident $kind:ident $field:ident: $type:ty),* $(,)? }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $name {
            $(#[prost($kind, $label, tag = $tag)] pub $field: $type,)*
        }

        impl Named for $name {
            const NAME: &'static str = messages!(@name $name $($wire)?);
        }

        impl Checked for $name {
            const TABLE: &'static Table = &Table {
                fields: &[$(Field {
                    tag: $tag,
                    name: stringify!($field),
                    required: messages!(@required $label),
                    content: messages!(@content $label $kind $type),
                }),*],
                bytes: size_of::<Self>(),
            };
        }
    )*};
}

pub(super) use messages;

//! The vocabulary in which the schema describes a value.

use crate::node::{Node, Result};

pub(crate) type Fields = &'static [(&'static str, Shape)];

/// What a value may be, how it merges, and when it is printed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    /// An extension, which is not checked.
    Any,
    Text,
    /// Text, or another scalar that becomes text.
    Loose,
    Choice(&'static [&'static str]),
    Flag,
    Integer,
    Float,
    Bytes,
    Duration,
    /// File permissions, which are octal in text.
    Mode,
    /// A path that is relative to the project's directory.
    Path,
    /// A path or a URL.
    Context,
    /// A list of arguments, or one string to split.
    Command,
    /// `KEY=VALUE` items or a mapping, where a key without a value is null.
    Variables,
    /// The same, where a key without a value has an empty one.
    Labels,
    /// A limit, or a soft and a hard one.
    Ulimit,
    /// A list that merges by appending what is new.
    List(&'static Self),
    /// A list in which a later item replaces the one for which the function returns the same text.
    Keyed(&'static Self, fn(&Node) -> String),
    /// A mapping from names that the user chooses.
    Named(&'static Self),
    Record(Fields),
    /// The function rewrites the short syntax, and returns `None` for the long one.
    Short(fn(&Node) -> Result<Option<Node>>, &'static Self),
    /// A later file replaces it, instead of merging with it.
    Whole(&'static Self),
    /// It may be null.
    Nullable(&'static Self),
    /// It is kept even if it is zero, false or empty.
    Kept(&'static Self),
    Required(&'static Self),
    /// The text is the default: `{}`, `null`, `true`, `-1` or a word. The value is then always kept.
    Default(&'static str, &'static Self),
    /// A flag that is true by default, and kept only if it is false.
    OptOut,
}

impl Shape {
    /// Iterates over this shape and those that it qualifies, outermost first.
    pub(super) fn layers(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |it| match *it {
            Self::Short(_, inner)
            | Self::Whole(inner)
            | Self::Nullable(inner)
            | Self::Kept(inner)
            | Self::Required(inner)
            | Self::Default(_, inner) => Some(*inner),
            _ => None,
        })
    }

    /// Returns the shape without its qualifiers.
    pub(super) fn core(self) -> Self {
        self.layers().last().unwrap_or(self)
    }

    /// Returns the shape of a key's value, or of any item of a list.
    pub(super) fn of_child(self, key: &str) -> Self {
        match self.core() {
            Self::Record(fields) => field(fields, key).unwrap_or(Self::Any),
            Self::Named(inner) | Self::List(inner) | Self::Keyed(inner, _) => *inner,
            Self::Variables | Self::Labels => Self::Whole(&Self::Nullable(&Self::Loose)),
            _ => Self::Any,
        }
    }
}

pub(super) fn field(fields: Fields, key: &str) -> Option<Shape> {
    fields.iter().find(|(name, _)| *name == key).map(|(_, it)| *it)
}

//! JSON encoding of single values: scalars, enum names and nested messages.

use super::read::MessageOrNull;
use super::write::write_message;
use super::{Ignored, JsonMessage};
use crate::report::Report;
use serde::de::{Deserializer, Error, Visitor};
use serde::ser::Serializer;
use std::fmt;
use std::marker::PhantomData;

/// Exceeds the number of every enum value. The highest are the capabilities, from 1000.
const ENUM_NUMBER_MAX: i32 = 2000;

/// Reads and writes values of type `T`.
pub trait Codec<T> {
    /// Returns false for a value that has no JSON form, and so counts as unset.
    fn is_known(_value: &T) -> bool {
        true
    }
    /// Writes a value.
    fn write<S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error>;
    /// Reads a value. Returns `None` for null and for an unknown enum name, which count as unset.
    #[doc(hidden)]
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        report: &mut Report,
    ) -> Result<Option<T>, D::Error>;
}

/// A type with a fixed JSON form.
pub trait Value: Sized {
    /// Writes the value.
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;
    /// Reads the value; `None` for null.
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error>;
}

/// Scalars, strings and bytes.
#[derive(Debug)]
pub struct Plain;

impl<T: Value> Codec<T> for Plain {
    fn write<S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        value.write(serializer)
    }

    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        _report: &mut Report,
    ) -> Result<Option<T>, D::Error> {
        T::read(deserializer)
    }
}

/// Nested messages.
#[derive(Debug)]
pub struct Nested;

impl<M: JsonMessage> Codec<M> for Nested {
    fn write<S: Serializer>(value: &M, serializer: S) -> Result<S::Ok, S::Error> {
        write_message(value, serializer)
    }

    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        report: &mut Report,
    ) -> Result<Option<M>, D::Error> {
        deserializer.deserialize_any(MessageOrNull(PhantomData, report))
    }
}

/// A protobuf enum, which prost stores as a number. Implemented by the build script.
pub trait Enumeration {
    /// Returns the name of a value in the .proto file.
    fn name(number: i32) -> Option<&'static str>;
    /// Returns the number for a name.
    fn number(name: &str) -> Option<i32>;
}

/// Numbers that JSON shows as the names of the enum `E`.
#[derive(Debug)]
pub struct Name<E>(PhantomData<E>);

impl<E: Enumeration> Codec<i32> for Name<E> {
    fn is_known(value: &i32) -> bool {
        E::name(*value).is_some()
    }

    fn write<S: Serializer>(value: &i32, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(E::name(*value).unwrap_or_default())
    }

    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        report: &mut Report,
    ) -> Result<Option<i32>, D::Error> {
        struct NameVisitor<'a, E>(PhantomData<E>, &'a mut Report);

        impl<E: Enumeration> Visitor<'_> for NameVisitor<'_, E> {
            type Value = Option<i32>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("the name of an enum value")
            }

            fn visit_str<F>(self, name: &str) -> Result<Self::Value, F> {
                let number = E::number(name);
                if number.is_none() {
                    let allowed =
                        (0..=ENUM_NUMBER_MAX).filter_map(E::name).filter(|it| *it != "UNKNOWN");
                    self.1.ignore(|| Ignored::value(name, allowed.collect()));
                }
                Ok(number)
            }

            fn visit_unit<F>(self) -> Result<Self::Value, F> {
                Ok(None)
            }
        }

        deserializer.deserialize_any(NameVisitor::<E>(PhantomData, report))
    }
}

impl Value for String {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        deserializer.deserialize_any(TextVisitor("a string", |text: &str| Ok(text.to_owned())))
    }
}

impl Value for bool {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bool(*self)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        struct BoolVisitor;

        impl Visitor<'_> for BoolVisitor {
            type Value = Option<bool>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("true or false")
            }

            fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
                Ok(Some(value))
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
                let parsed = text.parse().map(Some);
                parsed.map_err(|_| E::invalid_value(serde::de::Unexpected::Str(text), &self))
            }

            fn visit_unit<E>(self) -> Result<Self::Value, E> {
                Ok(None)
            }
        }

        deserializer.deserialize_any(BoolVisitor)
    }
}

/// Reads a string or null. The fields are a description for errors and a parser.
pub(super) struct TextVisitor<F>(pub(super) &'static str, pub(super) F);

impl<T, F: FnOnce(&str) -> Result<T, String>> Visitor<'_> for TextVisitor<F> {
    type Value = Option<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        (self.1)(text).map(Some).map_err(E::custom)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }
}

/// prost boxes recursive messages.
impl<M: JsonMessage> JsonMessage for Box<M> {
    const FIELDS: &'static [&'static str] = M::FIELDS;
    const REQUIRED: u128 = M::REQUIRED;

    fn index(name: &str) -> Option<usize> {
        M::index(name)
    }

    fn write<S: serde::ser::SerializeMap>(
        &self,
        output: &mut super::Output<'_, S>,
    ) -> Result<(), S::Error> {
        (**self).write(output)
    }

    fn read<'de, A: serde::de::MapAccess<'de>>(
        &mut self,
        index: usize,
        input: super::Input<'_, A>,
    ) -> Result<bool, A::Error> {
        (**self).read(index, input)
    }
}

//! Decodes messages from JSON with one generic visitor.

use super::codec::{Codec, Plain};
use super::list::Many;
use super::{Ignored, JsonMessage};
use crate::report::Report;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

/// Maximum number of unknown keys that are collected for one object.
const UNKNOWN_KEYS_MAX: usize = 32;

/// The unread value of one field. Each method returns whether the field is now set.
#[derive(Debug)]
pub struct Input<'a, A> {
    map: &'a mut A,
    name: &'static str,
    report: &'a mut Report,
}

impl<'de, A: MapAccess<'de>> Input<'_, A> {
    /// Reads a required or implicit field.
    pub fn value<C: Codec<T>, T>(self, slot: &mut T) -> Result<bool, A::Error> {
        let value = self.one::<C, T>()?;
        Ok(value.map(|value| *slot = value).is_some())
    }

    /// Reads an optional field.
    pub fn optional<C: Codec<T>, T>(self, slot: &mut Option<T>) -> Result<bool, A::Error> {
        *slot = self.one::<C, T>()?;
        Ok(slot.is_some())
    }

    /// Reads a member of a oneof. The last member in the text wins.
    pub fn one_of<C: Codec<T>, T, E>(
        self,
        slot: &mut Option<E>,
        wrap: impl FnOnce(T) -> E,
    ) -> Result<bool, A::Error> {
        let value = self.one::<C, T>()?;
        Ok(value.map(|value| *slot = Some(wrap(value))).is_some())
    }

    /// Reads a repeated field. A single value counts as a list of one.
    pub fn repeated<C: Codec<T>, T>(self, slot: &mut Vec<T>) -> Result<bool, A::Error> {
        let Input { map, name, report } = self;
        *slot = report.within(format_args!(".{name}"), |report| {
            map.next_value_seed(Many::<C, T>(PhantomData, report))
        })?;
        Ok(true)
    }

    /// Reads a map from a JSON object.
    pub fn map<C: Codec<T>, T>(self, slot: &mut BTreeMap<String, T>) -> Result<bool, A::Error> {
        let Input { map, name, report } = self;
        *slot = report.within(format_args!(".{name}"), |report| {
            map.next_value_seed(Entries::<C, T>(PhantomData, report))
        })?;
        Ok(true)
    }

    /// Reads a duration given in nanoseconds, as in `DurationInfo`.
    pub(super) fn nanoseconds(self, seconds: &mut i64, nanos: &mut i32) -> Result<bool, A::Error> {
        const SECOND: i64 = 1_000_000_000;
        let total = self.one::<Plain, i64>()?;
        if let Some(total) = total {
            *seconds = total / SECOND;
            *nanos = i32::try_from(total % SECOND).unwrap_or_default();
        }
        Ok(total.is_some())
    }

    /// Skips an unknown field.
    pub fn skip(self) -> Result<bool, A::Error> {
        self.map.next_value::<IgnoredAny>().map(|_| false)
    }

    fn one<C: Codec<T>, T>(self) -> Result<Option<T>, A::Error> {
        let Input { map, name, report } = self;
        report.within(format_args!(".{name}"), |report| {
            map.next_value_seed(One::<C, T>(PhantomData, report))
        })
    }
}

/// Reads a message for serde's `Deserialize`, stopping at the first error.
pub(super) fn read_message<'de, M: JsonMessage, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<M, D::Error> {
    let mut report = Report::default();
    let result = Message(PhantomData, &mut report).deserialize(deserializer);
    let message = result.map_err(|error| D::Error::custom(report.locate(&error)))?;
    report.into_missing().map_or(Ok(message), |missing| Err(D::Error::custom(missing)))
}

/// Reads a message.
pub(super) struct Message<'a, M>(pub(super) PhantomData<M>, pub(super) &'a mut Report);

impl<'de, M: JsonMessage> DeserializeSeed<'de> for Message<'_, M> {
    type Value = M;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<M, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de, M: JsonMessage> Visitor<'de> for Message<'_, M> {
    type Value = M;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<M, A::Error> {
        if !self.1.take(size_of::<M>()) {
            return Err(A::Error::custom(
                "decoded message exceeds the memory limit; split it into smaller calls",
            ));
        }
        let (mut message, mut seen) = (M::default(), 0u128);
        let mut unknown = self.1.wants_ignored().then(Vec::new);
        while let Some(known) = map.next_key_seed(Key::<M>(PhantomData, &mut unknown))? {
            // Unknown keys are skipped.
            let Some((index, name)) = known.and_then(|i| Some((i, M::FIELDS.get(i)?))) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let input = Input { map: &mut map, name, report: self.1 };
            // The last of duplicate keys wins, even if it is null.
            let set = u128::from(message.read(index, input)?);
            seen = seen & !(1 << index) | set << index;
        }
        for key in unknown.into_iter().flatten() {
            let absent = M::FIELDS.iter().enumerate().filter(|(index, _)| seen >> index & 1 == 0);
            self.1.ignore(|| Ignored::key(&key, absent.map(|(_, name)| *name)));
        }
        let missing = M::REQUIRED & !seen;
        if missing != 0 {
            let names = M::FIELDS.iter().enumerate();
            names
                .filter(|(index, _)| missing >> index & 1 == 1)
                .for_each(|(_, name)| self.1.miss(name));
        }
        Ok(message)
    }
}

/// Reads a nested message, where null means unset.
pub(super) struct MessageOrNull<'a, M>(pub(super) PhantomData<M>, pub(super) &'a mut Report);

impl<'de, M: JsonMessage> Visitor<'de> for MessageOrNull<'_, M> {
    type Value = Option<M>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Message(PhantomData, self.1).visit_map(map).map(Some)
    }
}

/// Reads a field name as its position in the message `M`. Unknown names are added to the list, if there is one.
struct Key<'a, M>(PhantomData<M>, &'a mut Option<Vec<String>>);

impl<'de, M: JsonMessage> DeserializeSeed<'de> for Key<'_, M> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl<M: JsonMessage> Visitor<'_> for Key<'_, M> {
    type Value = Option<usize>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a field name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        let index = M::index(name);
        if index.is_none()
            && let Some(unknown) = self.1.as_mut().filter(|it| it.len() < UNKNOWN_KEYS_MAX)
        {
            unknown.push(name.to_owned());
        }
        Ok(index)
    }
}

/// Reads one value.
pub(super) struct One<'a, C, T>(pub(super) PhantomData<(C, T)>, pub(super) &'a mut Report);

impl<'de, C: Codec<T>, T> DeserializeSeed<'de> for One<'_, C, T> {
    type Value = Option<T>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        C::read(deserializer, self.1)
    }
}

/// Reads the entries of a map.
struct Entries<'a, C, T>(PhantomData<(C, T)>, &'a mut Report);

impl<'de, C: Codec<T>, T> DeserializeSeed<'de> for Entries<'_, C, T> {
    type Value = BTreeMap<String, T>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, C: Codec<T>, T> Visitor<'de> for Entries<'_, C, T> {
    type Value = BTreeMap<String, T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(BTreeMap::new())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            let value = self.1.within(format_args!("[{key}]"), |report| {
                map.next_value_seed(One::<C, T>(PhantomData, report))
            })?;
            if let Some(value) = value {
                entries.insert(key, value);
            }
        }
        Ok(entries)
    }
}

//! A type-directed `MessagePack` decoder for in-memory data. It is faster than the general decoder of
//! `rmp-serde`, which matters when millions of events are replayed.

#[cfg(test)]
mod tests;

use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;

use super::DecodeError;

/// The error is boxed so that results fit into registers.
type Result<T> = std::result::Result<T, Box<DecodeError>>;

/// The remaining input.
pub(super) struct Reader<'de>(pub(super) &'de [u8]);

const NIL: u8 = 0xc0;

/// The nesting limit for skipped values: far deeper than any event, and far from overflowing the stack.
const MAX_DEPTH: usize = 100;

impl<'de> Reader<'de> {
    #[inline]
    fn take<T>(&mut self, split: Option<(T, &'de [u8])>) -> Result<T> {
        let Some((taken, rest)) = split else {
            return Err(Error::custom("unexpected end of data"));
        };
        self.0 = rest;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(self.0.split_first_chunk()).copied()
    }

    #[inline]
    fn bytes(&mut self, length: usize) -> Result<&'de [u8]> {
        self.take(self.0.split_at_checked(length))
    }

    /// Reads a big-endian integer of `2^width` bytes.
    #[inline]
    fn number(&mut self, width: u8) -> Result<u64> {
        Ok(match width {
            0 => u8::from_be_bytes(self.array()?).into(),
            1 => u16::from_be_bytes(self.array()?).into(),
            2 => u32::from_be_bytes(self.array()?).into(),
            _ => u64::from_be_bytes(self.array()?),
        })
    }

    #[inline]
    fn name(&mut self) -> Result<&'de [u8]> {
        let length = match self.array()? {
            [short @ 0xa0..=0xbf] => (short & 0x1f).into(),
            [long @ 0xd9..=0xdb] => self.number(long - 0xd9)? as usize,
            [other] => return unexpected(other),
        };
        self.bytes(length)
    }

    #[inline]
    fn text(&mut self) -> Result<&'de str> {
        str::from_utf8(self.name()?).map_err(Error::custom)
    }

    #[inline]
    fn integer<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        match self.array()? {
            [small @ 0x00..=0x7f] => visitor.visit_u64(small.into()),
            [wide @ 0xcc..=0xcf] => visitor.visit_u64(self.number(wide - 0xcc)?),
            [small @ 0xe0..=0xff] => visitor.visit_i64((small as i8).into()),
            [wide @ 0xd0..=0xd3] => {
                let unused = 64 - (8 << (wide - 0xd0));
                visitor.visit_i64((self.number(wide - 0xd0)? << unused) as i64 >> unused)
            }
            [other] => unexpected(other),
        }
    }

    /// Reads the length of an array or map, given the markers of its empty form and of its 16-bit form.
    #[inline]
    fn length(&mut self, empty: u8, long: u8) -> Result<u64> {
        match self.array()? {
            [marker] if marker & 0xf0 == empty => Ok((marker & 0x0f).into()),
            [marker] if marker & !1 == long => self.number(marker - long + 1),
            [other] => unexpected(other),
        }
    }

    #[inline]
    fn list<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        let length = self.length(0x90, 0xdc)?;
        self.elements(length, |elements| visitor.visit_seq(elements))
    }

    #[inline]
    fn map<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        let length = self.length(0x80, 0xde)?;
        self.elements(length, |elements| visitor.visit_map(elements))
    }

    /// Reads an array or map of `length` elements.
    #[inline]
    fn elements<T>(
        &mut self,
        length: u64,
        read: impl FnOnce(&mut Elements<'_, 'de>) -> Result<T>,
    ) -> Result<T> {
        let mut elements = Elements { reader: self, remaining: length as usize };
        let value = read(&mut elements)?;
        if elements.remaining == 0 { Ok(value) } else { Err(Error::custom("too many elements")) }
    }
}

#[cold]
fn unexpected<T>(marker: u8) -> Result<T> {
    Err(Error::custom(format!("unexpected MessagePack marker {marker:#04x}")))
}

impl Error for Box<DecodeError> {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self::new(DecodeError::Malformed(message.to_string()))
    }

    /// Event kinds are numbers; all other variants have names.
    fn unknown_variant(variant: &str, _: &'static [&'static str]) -> Self {
        match variant.parse() {
            Ok(kind) => Self::new(DecodeError::UnknownKind(kind)),
            Err(_) => Self::custom(format_args!("unknown variant {variant}")),
        }
    }
}

macro_rules! read {
    ($($method:ident($($argument:ty),*) as $kind:ident),* $(,)?) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* visitor: V) -> Result<V::Value> {
            self.$kind(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Box<DecodeError>;

    read! {
        deserialize_i8() as integer,
        deserialize_i16() as integer,
        deserialize_i32() as integer,
        deserialize_i64() as integer,
        deserialize_u8() as integer,
        deserialize_u16() as integer,
        deserialize_u32() as integer,
        deserialize_u64() as integer,
        deserialize_seq() as list,
        deserialize_tuple(usize) as list,
        deserialize_tuple_struct(&'static str, usize) as list,
        deserialize_map() as map,
        deserialize_struct(&'static str, &'static [&'static str]) as map,
        deserialize_string() as deserialize_str,
        deserialize_byte_buf() as deserialize_bytes,
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.text()?)
    }

    /// Field names are only compared with known names, so UTF-8 validation is unnecessary.
    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(self.name()?)
    }

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let length = match self.array()? {
            [marker @ 0xc4..=0xc6] => self.number(marker - 0xc4)?,
            [other] => return unexpected(other),
        };
        visitor.visit_borrowed_bytes(self.bytes(length as usize)?)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if let [NIL, rest @ ..] = self.0 {
            self.0 = rest;
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        <[(); 0] as serde::Deserialize>::deserialize(self)?;
        visitor.visit_unit()
    }

    /// A variant is encoded as its name, or as a map from its name to its content.
    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        if let [0x81, rest @ ..] = self.0 {
            self.0 = rest;
            return self
                .elements(1, |elements| visitor.visit_enum(MapAccessDeserializer::new(elements)));
        }
        visitor.visit_enum(BorrowedStrDeserializer::new(self.text()?))
    }

    /// Delegates rare types, and fields added by newer versions, to the general decoder.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let mut reader = rmp_serde::Deserializer::new(&mut self.0);
        reader.set_max_depth(MAX_DEPTH);
        reader.deserialize_any(visitor).map_err(Error::custom)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    forward_to_deserialize_any! { bool f32 f64 char unit ignored_any }
}

/// The remaining elements of an array or map.
struct Elements<'a, 'de> {
    reader: &'a mut Reader<'de>,
    remaining: usize,
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Box<DecodeError>;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let Some(remaining) = self.remaining.checked_sub(1) else { return Ok(None) };
        self.remaining = remaining;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.remaining)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de> {
    type Error = Box<DecodeError>;

    #[inline]
    fn next_key_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        self.next_element_seed(seed)
    }

    #[inline]
    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.remaining)
    }
}

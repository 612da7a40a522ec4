//! Reads the CBOR (RFC 8949) that `serde_cbor_2` writes for format 2.
//!
//! The reader of that library is compiled again for each type and each name of a field, which took megabytes of machine code. Here,
//! one function that is not generic reads each item with `ciborium_ll`, and the generic code only passes the item on.

use std::fmt::Display;

use ciborium_ll::{Decoder, Header, simple};
use serde::de::{self, DeserializeSeed, Deserializer as _, Visitor};

const MAX_DEPTH: usize = 128;

/// The first byte of an item holds a number or a length up to this one.
const MAX_SHORT_NUMBER: u8 = 23;
const EMPTY_TEXT: u8 = 0x60;
const MAX_SHORT_TEXT: u8 = EMPTY_TEXT + MAX_SHORT_NUMBER;
const EMPTY_ARRAY: u8 = 0x80;
const MAX_SHORT_ARRAY: u8 = EMPTY_ARRAY + MAX_SHORT_NUMBER;
const EMPTY_MAP: u8 = 0xa0;
const MAX_SHORT_MAP: u8 = EMPTY_MAP + MAX_SHORT_NUMBER;
const FALSE: u8 = 0xf4;
const TRUE: u8 = 0xf5;
const NULL: u8 = 0xf6;
/// The end of an array or a map without a length.
const BREAK: u8 = 0xff;
/// The start of a variant with content.
const MAP_OF_ONE: u8 = 0xa1;

/// Why bytes cannot be read. It has no text, because the messages of serde quote the data, which can be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ReadError {
    #[error("it ends too early")]
    Incomplete,
    #[error("it is not the CBOR of format 2")]
    Syntax,
    #[error("it is nested too deeply")]
    TooDeep,
    #[error("it does not have the expected fields and values")]
    OtherType,
}

impl de::Error for ReadError {
    fn custom<T: Display>(_message: T) -> Self {
        Self::OtherType
    }
}

/// A whole value, or the start of an array or a map with its length. Without a length, [`BREAK`] ends it.
enum Item<'de> {
    Null,
    Bool(bool),
    Unsigned(u64),
    Negative(i64),
    Float(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    Array(Option<usize>),
    Map(Option<usize>),
}

pub(super) struct Reader<'de> {
    rest: &'de [u8],
    depth: usize,
}

impl<'de> Reader<'de> {
    pub(super) fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, depth: 0 }
    }

    /// The bytes that have not been read.
    pub(super) fn rest(&self) -> &'de [u8] {
        self.rest
    }

    /// Most items of a record are numbers of fields, flags and short lengths. These have one byte, and need no parser.
    fn next_item(&mut self) -> Result<Item<'de>, ReadError> {
        let (&first, rest) = self.rest.split_first().ok_or(ReadError::Incomplete)?;
        let item = match first {
            0..=MAX_SHORT_NUMBER => Item::Unsigned(first.into()),
            EMPTY_ARRAY..=MAX_SHORT_ARRAY => Item::Array(Some((first - EMPTY_ARRAY).into())),
            EMPTY_MAP..=MAX_SHORT_MAP => Item::Map(Some((first - EMPTY_MAP).into())),
            EMPTY_TEXT..=MAX_SHORT_TEXT => {
                self.rest = rest;
                return self.take_text((first - EMPTY_TEXT).into());
            }
            FALSE => Item::Bool(false),
            TRUE => Item::Bool(true),
            _ => return self.parse_item(),
        };
        self.rest = rest;
        Ok(item)
    }

    #[inline(never)]
    fn parse_item(&mut self) -> Result<Item<'de>, ReadError> {
        let header = Decoder::from(&mut self.rest).pull().map_err(|error| match error {
            ciborium_ll::Error::Io(_) => ReadError::Incomplete,
            ciborium_ll::Error::Syntax(_) => ReadError::Syntax,
        })?;
        let item = match header {
            Header::Simple(simple::NULL) => Item::Null,
            Header::Simple(simple::FALSE) => Item::Bool(false),
            Header::Simple(simple::TRUE) => Item::Bool(true),
            Header::Positive(number) => Item::Unsigned(number),
            Header::Negative(distance) => {
                let distance = i64::try_from(distance).map_err(|_| ReadError::Syntax)?;
                Item::Negative(-1 - distance)
            }
            Header::Float(number) => Item::Float(number),
            Header::Text(Some(length)) => self.take_text(length)?,
            Header::Bytes(Some(length)) => Item::Bytes(self.take(length)?),
            Header::Array(length) => Item::Array(length),
            Header::Map(length) => Item::Map(length),
            // The writer produces no tags, no other simple values, and no texts or bytes in pieces.
            Header::Tag(_) | Header::Simple(_) | Header::Text(None) | Header::Bytes(None) | Header::Break => {
                return Err(ReadError::Syntax);
            }
        };
        Ok(item)
    }

    #[inline(never)]
    fn take_text(&mut self, length: usize) -> Result<Item<'de>, ReadError> {
        let text = str::from_utf8(self.take(length)?).map_err(|_| ReadError::Syntax)?;
        Ok(Item::Text(text))
    }

    fn take(&mut self, length: usize) -> Result<&'de [u8], ReadError> {
        self.rest.split_off(..length).ok_or(ReadError::Incomplete)
    }

    /// Reads the next byte if it is this one.
    #[inline]
    fn skip(&mut self, byte: u8) -> bool {
        match self.rest.strip_prefix(&[byte]) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    /// Begins to read the entries of an array or a map.
    fn enter(&mut self, length: Option<usize>) -> Result<Entries<'_, 'de>, ReadError> {
        if self.depth == MAX_DEPTH {
            return Err(ReadError::TooDeep);
        }
        self.depth += 1;
        Ok(Entries {
            reader: self,
            left: length,
        })
    }
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self.next_item()? {
            Item::Null => visitor.visit_unit(),
            Item::Bool(value) => visitor.visit_bool(value),
            Item::Unsigned(number) => visitor.visit_u64(number),
            Item::Negative(number) => visitor.visit_i64(number),
            Item::Float(number) => visitor.visit_f64(number),
            Item::Text(text) => visitor.visit_borrowed_str(text),
            Item::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Item::Array(length) => {
                let mut entries = self.enter(length)?;
                let value = visitor.visit_seq(&mut entries)?;
                entries.leave()?;
                Ok(value)
            }
            Item::Map(length) => {
                let mut entries = self.enter(length)?;
                let value = visitor.visit_map(&mut entries)?;
                entries.leave()?;
                Ok(value)
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        if self.skip(NULL) {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _name: &str, visitor: V) -> Result<V::Value, ReadError> {
        visitor.visit_newtype_struct(self)
    }

    /// A variant without content is its number. Any other is a map from its name or number to its content.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &str,
        _variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        let has_content = self.skip(MAP_OF_ONE);
        let entries = self.enter(Some(0))?;
        let value = visitor.visit_enum(Variant {
            reader: &mut *entries.reader,
            has_content,
        })?;
        entries.leave()?;
        Ok(value)
    }

    /// Half of all items are numbers of fields.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        if let Some((&number @ 0..=MAX_SHORT_NUMBER, rest)) = self.rest.split_first() {
            self.rest = rest;
            return visitor.visit_u64(number.into());
        }
        self.deserialize_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        unit unit_struct seq tuple tuple_struct map struct ignored_any
    }
}

/// The elements of an array, or the pairs of a map.
struct Entries<'a, 'de> {
    reader: &'a mut Reader<'de>,
    /// `None` until the [`BREAK`] of an array or a map without a length.
    left: Option<usize>,
}

impl Entries<'_, '_> {
    /// Begins the next entry, or returns `false` at the end.
    #[inline]
    fn advance(&mut self) -> bool {
        if self.left.is_none() && self.reader.skip(BREAK) {
            self.left = Some(0);
        }
        if self.left == Some(0) {
            return false;
        }
        if let Some(left) = &mut self.left {
            *left -= 1;
        }
        true
    }

    /// Fails if the type has not read all entries.
    fn leave(mut self) -> Result<(), ReadError> {
        if self.advance() {
            return Err(ReadError::OtherType);
        }
        self.reader.depth -= 1;
        Ok(())
    }
}

impl<'de> de::SeqAccess<'de> for &mut Entries<'_, 'de> {
    type Error = ReadError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, ReadError> {
        if !self.advance() {
            return Ok(None);
        }
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left
    }
}

impl<'de> de::MapAccess<'de> for &mut Entries<'_, 'de> {
    type Error = ReadError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, ReadError> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, ReadError> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left
    }
}

/// A variant of an enum.
struct Variant<'a, 'de> {
    reader: &'a mut Reader<'de>,
    has_content: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn content(self) -> Result<&'a mut Reader<'de>, ReadError> {
        if !self.has_content {
            return Err(ReadError::OtherType);
        }
        Ok(self.reader)
    }
}

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de> {
    type Error = ReadError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), ReadError> {
        let variant = seed.deserialize(&mut *self.reader)?;
        Ok((variant, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de> {
    type Error = ReadError;

    fn unit_variant(self) -> Result<(), ReadError> {
        if self.has_content {
            return Err(ReadError::OtherType);
        }
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, ReadError> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _length: usize, visitor: V) -> Result<V::Value, ReadError> {
        self.content()?.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _fields: &[&str], visitor: V) -> Result<V::Value, ReadError> {
        self.content()?.deserialize_any(visitor)
    }
}

#[cfg(test)]
mod tests;

//! The *shape* of a value: a checksum of its parts as serde sees them, without their contents.
//!
//! JSON writes `None`, `Some(None)`, `Some(())` and `Some(NaN)` alike, and does not say which
//! variant of an untagged enum it holds. Such a value is read back without an error, but in another
//! shape. The checksum costs much less than a further encoding, and does not depend on the order of
//! a `HashMap`.

use serde::{Serialize, Serializer, ser};
use serde_json::Error;

/// Returns the shape of `value`.
pub(super) fn shape_of<T: Serialize>(value: &T) -> u64 {
    let mut shape = Shape(0);
    // The encoder meets the same error, and reports it.
    _ = value.serialize(&mut shape);
    shape.0
}

/// A serializer that adds up the kinds and the names of all parts.
struct Shape(u64);

impl Shape {
    /// Adds the FNV-1a hash of `word`, which the compiler can compute for a constant.
    #[inline]
    fn add(&mut self, word: &'static str) -> &mut Self {
        let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        self.0 = self.0.wrapping_add(word.bytes().fold(0xcbf2_9ce4_8422_2325, step));
        self
    }
}

/// Implements the methods for scalars, of which only the type counts.
macro_rules! scalars {
    ($($method:ident($Scalar:ty))*) => {
        $(#[inline]
        fn $method(self, _: $Scalar) -> Result<(), Error> {
            self.add(stringify!($Scalar));
            Ok(())
        })*
    };
}

/// Implements the methods that begin a value with parts. The word behind `=>` counts.
macro_rules! compounds {
    ($($method:ident($($argument:tt: $Argument:ty),*) => $word:expr;)*) => {
        $(#[inline]
        fn $method(self, $($argument: $Argument),*) -> Result<Self, Error> {
            Ok(self.add($word))
        })*
    };
}

impl Serializer for &mut Shape {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) serialize_f32(f32) serialize_f64(f64)
    }

    compounds! {
        serialize_seq(_: Option<usize>) => "[]";
        serialize_tuple(_: usize) => "(,)";
        serialize_map(_: Option<usize>) => "{}";
        serialize_tuple_struct(name: &'static str, _: usize) => name;
        serialize_struct(name: &'static str, _: usize) => name;
        serialize_tuple_variant(_: &'static str, _: u32, name: &'static str, _: usize) => name;
        serialize_struct_variant(_: &'static str, _: u32, name: &'static str, _: usize) => name;
    }

    #[inline]
    fn serialize_unit_struct(self, name: &'static str) -> Result<(), Error> {
        self.add(name);
        Ok(())
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        self.serialize_unit_struct("()")
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit_struct("None")
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
    ) -> Result<(), Error> {
        self.serialize_unit_struct(name)
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<(), Error> {
        value.serialize(self.add("Some"))
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.add(name))
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.add(name))
    }

    fn collect_str<T: ?Sized + std::fmt::Display>(self, _: &T) -> Result<(), Error> {
        self.serialize_str("")
    }
}

/// Implements the traits for the parts of sequences, maps and structs.
macro_rules! parts {
    ($($Trait:ident { $($method:ident($($name:ident)?))* })*) => {
        $(impl ser::$Trait for &mut Shape {
            type Ok = ();
            type Error = Error;

            $(#[inline]
            fn $method<T: ?Sized + Serialize>(
                &mut self,
                $($name: &'static str,)?
                part: &T,
            ) -> Result<(), Error> {
                $(self.add($name);)?
                part.serialize(&mut **self)
            })*

            #[inline]
            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(name) }
    SerializeStructVariant { serialize_field(name) }
}

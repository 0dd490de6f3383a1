//! Finds NaN and infinity in a value, which serde_json would silently write as `null`.

use serde::ser::{self, Error as _, Serialize};
use serde_json::Error;

/// Fails if `value` contains a number that is not finite.
pub(super) fn check_finite(value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
    value.serialize(Check)
}

/// A serializer that writes nothing.
struct Check;

/// Implements methods that ignore their arguments.
macro_rules! accept {
    ($result:ty, $value:expr; $($method:ident($($argument:ty),*)),* $(,)?) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$result, Error> {
            Ok($value)
        })*
    };
}

impl ser::Serializer for Check {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    accept! {
        (), ();
        serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]),
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
        serialize_i128(i128), serialize_u128(u128), serialize_none(), serialize_unit(),
        serialize_unit_struct(&str), serialize_unit_variant(&str, u32, &str),
    }

    accept! {
        Parts, Parts;
        serialize_seq(Option<usize>), serialize_tuple(usize), serialize_map(Option<usize>),
        serialize_tuple_struct(&str, usize), serialize_tuple_variant(&str, u32, &str, usize),
        serialize_struct(&str, usize), serialize_struct_variant(&str, u32, &str, usize),
    }

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        if number.is_finite() {
            Ok(())
        } else {
            Err(Error::custom(format!("JSON cannot represent {number}")))
        }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        _: &str,
        value: &T,
    ) -> Result<(), Error> {
        check_finite(value)
    }
}

/// Checks the parts of a compound value.
struct Parts;

macro_rules! check_parts {
    ($($kind:ident { $($method:ident($($key:ty)?)),* })*) => {
        $(impl ser::$kind for Parts {
            type Ok = ();
            type Error = Error;

            $(fn $method<T>(&mut self, $(_: $key,)? part: &T) -> Result<(), Error>
            where
                T: Serialize + ?Sized,
            {
                check_finite(part)
            })*

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

check_parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(&str) }
    SerializeStructVariant { serialize_field(&str) }
}

#[cfg(test)]
mod tests {
    use super::check_finite;

    #[test]
    fn optional_number_must_be_finite() {
        assert!(check_finite(&[Some(1.0), None]).is_ok());
        assert!(check_finite(&Some(f64::NAN)).is_err());
    }
}

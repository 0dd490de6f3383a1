//! Decodes an operation's arguments in the order given by the API table.

use bytes::Bytes;
use pinfold_glue::api::{Arg, Kind};
use pinfold_glue::{Acl, Argument, Error, Id, MultiOp, ReadOp, enumeration};

use crate::Value;

/// Returns the error for a value of the wrong type. The Kotlin callers are generated from the API
/// table, so this indicates a bug in the generated code.
fn type_mismatch(expected: &str, actual: Option<&Value>) -> Error {
    Error::invalid_argument(format!("expected {expected}, got {actual:?}"))
}

/// A cursor over a list of values. Each method consumes the next value and checks its type.
pub(crate) struct Arguments(std::vec::IntoIter<Value>);

impl Arguments {
    pub(crate) fn new(values: Vec<Value>) -> Arguments {
        Arguments(values.into_iter())
    }

    fn from_sequence(value: Value) -> Result<Arguments, Error> {
        match value {
            Value::Sequence { values } => Ok(Arguments::new(values)),
            other => Err(type_mismatch("a list", Some(&other))),
        }
    }

    pub(crate) fn text(&mut self) -> Result<String, Error> {
        match self.0.next() {
            Some(Value::Text { value }) => Ok(value),
            other => Err(type_mismatch("a string", other.as_ref())),
        }
    }

    pub(crate) fn data(&mut self) -> Result<Option<Bytes>, Error> {
        match self.0.next() {
            Some(Value::Data { value }) => Ok(Some(value.into())),
            Some(Value::Null) => Ok(None),
            other => Err(type_mismatch("a byte array", other.as_ref())),
        }
    }

    pub(crate) fn long(&mut self) -> Result<i64, Error> {
        match self.0.next() {
            Some(Value::Number { value }) => Ok(value),
            other => Err(type_mismatch("a number", other.as_ref())),
        }
    }

    pub(crate) fn int(&mut self) -> Result<i32, Error> {
        let number = self.long()?;
        i32::try_from(number).map_err(|_| {
            Error::invalid_argument(format!("{number} does not fit in a 32-bit integer"))
        })
    }

    /// Reads a non-negative option, such as a count or a duration in milliseconds.
    pub(crate) fn unsigned(&mut self, name: &str) -> Result<u32, Error> {
        let number = self.long()?;
        let max = u32::MAX;
        u32::try_from(number).map_err(|_| {
            Error::invalid_argument(format!("{name} is {number}, but must be between 0 and {max}"))
        })
    }

    pub(crate) fn text_or_null(&mut self) -> Result<Option<String>, Error> {
        match self.0.next() {
            Some(Value::Text { value }) => Ok(Some(value)),
            Some(Value::Null) => Ok(None),
            other => Err(type_mismatch("a string", other.as_ref())),
        }
    }

    pub(crate) fn boolean(&mut self) -> Result<bool, Error> {
        match self.0.next() {
            Some(Value::Truth { value }) => Ok(value),
            other => Err(type_mismatch("a boolean", other.as_ref())),
        }
    }

    /// Reads a list of lists, decoding each inner list with `decode`.
    pub(crate) fn each<T>(
        &mut self,
        decode: impl Fn(&mut Arguments) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let list = self.0.next().unwrap_or(Value::Null);
        Arguments::from_sequence(list)?
            .0
            .map(|value| decode(&mut Arguments::from_sequence(value)?))
            .collect()
    }

    pub(crate) fn acl(&mut self) -> Result<Vec<Acl>, Error> {
        self.each(|fields| {
            let perms = fields.int()?;
            Ok(Acl { perms, id: Id { scheme: fields.text()?, id: fields.text()? } })
        })
    }

    pub(crate) fn multi_ops(&mut self) -> Result<Vec<MultiOp>, Error> {
        self.each(|fields| {
            let name = fields.text()?;
            let path = fields.text()?;
            Ok(match name.as_str() {
                "create" => {
                    let data = fields.data()?;
                    let mode = enumeration::create_mode(fields.int()?)?;
                    MultiOp::Create { path, data, mode, acl: fields.acl()?, ttl_ms: fields.long()? }
                }
                "delete" => MultiOp::Delete { path, version: fields.int()? },
                "set" => MultiOp::SetData { path, data: fields.data()?, version: fields.int()? },
                "check" => MultiOp::Check { path, version: fields.int()? },
                _ => {
                    return Err(Error::invalid_argument(format!(
                        "unknown multi operation {name:?}"
                    )));
                }
            })
        })
    }

    pub(crate) fn read_ops(&mut self) -> Result<Vec<ReadOp>, Error> {
        self.each(|fields| match fields.text()?.as_str() {
            "get" => Ok(ReadOp::GetData { path: fields.text()? }),
            _ => Ok(ReadOp::GetChildren { path: fields.text()? }),
        })
    }

    /// Reads the next value as an argument of the type that `arg` specifies.
    pub(crate) fn argument(&mut self, arg: &Arg) -> Result<Argument, Error> {
        let elements =
            |value| Ok::<_, Error>(Arguments::from_sequence(value)?.0.map(|element| vec![element]));
        Ok(match (arg.kind, self.0.next()) {
            (Kind::MultiOps, Some(value)) => {
                Argument::MultiOps(Arguments::new(vec![value]).multi_ops()?)
            }
            (Kind::AclList, Some(value @ Value::Sequence { .. })) => {
                Argument::Acl(Arguments::new(vec![value]).acl()?)
            }
            (Kind::AuthList, Some(value)) => {
                let pair = |fields: &mut Arguments| {
                    Ok((fields.text()?, fields.data()?.unwrap_or_default()))
                };
                Argument::Credentials(Arguments::new(vec![value]).each(pair)?)
            }
            (Kind::Properties, Some(value)) => {
                let pair = |fields: &mut Arguments| Ok((fields.text()?, fields.text()?));
                Argument::Properties(Arguments::new(vec![value]).each(pair)?)
            }
            (Kind::TextList, Some(value)) => {
                let texts = elements(value)?.map(|element| Arguments::new(element).text());
                Argument::Texts(texts.collect::<Result<_, _>>()?)
            }
            (Kind::BytesList, Some(value)) => {
                let payloads = elements(value)?.map(|element| Arguments::new(element).data());
                let payloads: Vec<_> = payloads.collect::<Result<_, _>>()?;
                Argument::Payloads(payloads.into_iter().flatten().collect())
            }
            (_, Some(Value::Text { value })) => Argument::Text(value),
            (_, Some(Value::Data { value })) => Argument::Bytes(value.into()),
            (_, Some(Value::Number { value })) => Argument::Number(value),
            (_, Some(Value::Real { value })) => Argument::Real(value),
            (_, Some(Value::Truth { value })) => Argument::Bool(value),
            _ => Argument::Absent,
        })
    }
}

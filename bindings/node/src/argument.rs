//! Converts JavaScript arguments to glue types. The TypeScript layer has already checked their
//! types.

use bytes::Bytes;
use napi::ValueType;
use napi::bindgen_prelude::{BigInt, BufferSlice, ClassInstance, FromNapiValue, Unknown};
use pinfold_glue::api::{Arg, Kind};
use pinfold_glue::enumeration::create_mode;
use pinfold_glue::table::API;
use pinfold_glue::{Acl, Argument, Error, Id, MultiOp, ReadOp};

use crate::client::NativeClient;
use crate::job_handle::NativeJobHandle;
use crate::template::{self, NativeTemplate};

/// An ACL entry, passed as `[perms, scheme, id]`.
pub(crate) type AclEntry = (i32, String, String);

/// One operation of a `multi`, passed as `[kind, path, data, mode or version, acl, ttl_ms]`.
pub(crate) type MultiEntry<'env> =
    (u32, String, Option<BufferSlice<'env>>, i32, Vec<AclEntry>, i64);

/// Copies a JavaScript buffer, because the caller may modify it as soon as the call returns.
pub(crate) fn bytes(data: BufferSlice<'_>) -> Bytes {
    Bytes::copy_from_slice(&data)
}

pub(crate) fn acl(entries: Vec<AclEntry>) -> Vec<Acl> {
    let entry = |(perms, scheme, id)| Acl { perms, id: Id { scheme, id } };
    entries.into_iter().map(entry).collect()
}

/// Converts one operation of a `multi_read`. If `children` is `true`, the operation lists the
/// children of `path`. Otherwise, it reads the znode's data.
pub(crate) fn read((children, path): (bool, String)) -> ReadOp {
    if children { ReadOp::GetChildren { path } } else { ReadOp::GetData { path } }
}

/// Converts one operation of a `multi`. The kind numbers match `MultiKind` in the TypeScript layer.
pub(crate) fn multi(entry: MultiEntry<'_>) -> Result<MultiOp, Error> {
    let (kind, path, data, number, entries, ttl_ms) = entry;
    let data = data.map(bytes);
    Ok(match kind {
        0 => MultiOp::Create { path, data, mode: create_mode(number)?, acl: acl(entries), ttl_ms },
        1 => MultiOp::Delete { path, version: number },
        2 => MultiOp::SetData { path, data, version: number },
        3 => MultiOp::Check { path, version: number },
        other => {
            let message = format!("invalid multi operation kind {other}: expected 0 to 3");
            return Err(Error::invalid_argument(message));
        }
    })
}

/// Converts a JavaScript value to the argument type that the API table specifies.
///
/// The return type has two nested `Result`s. The outer one is an error if the value has the wrong
/// JavaScript type. The inner one is an error if the type is correct but the value is invalid.
pub(crate) fn convert_argument(
    arg: &Arg,
    value: Unknown<'_>,
) -> napi::Result<Result<Argument, Error>> {
    if matches!(value.get_type()?, ValueType::Undefined | ValueType::Null) {
        return Ok(Ok(Argument::Absent));
    }
    if value.get_type()? == ValueType::BigInt {
        // The TypeScript layer has already checked that the value fits in an `i64`.
        return Ok(Ok(Argument::Number(BigInt::from_unknown(value)?.get_i64().0)));
    }
    if let Some(enumeration) = arg.kind.enumeration() {
        let name = String::from_unknown(value)?;
        return Ok(Argument::variant(enumeration, &name));
    }
    Ok(Ok(match arg.kind {
        Kind::Path | Kind::Text => Argument::Text(String::from_unknown(value)?),
        Kind::Bytes => Argument::Bytes(bytes(BufferSlice::from_unknown(value)?)),
        Kind::Bool => Argument::Bool(bool::from_unknown(value)?),
        Kind::F64 => Argument::Real(f64::from_unknown(value)?),
        Kind::TextList => Argument::Texts(Vec::from_unknown(value)?),
        Kind::Properties => Argument::Properties(Vec::from_unknown(value)?),
        Kind::BytesList => {
            let list = Vec::<BufferSlice<'_>>::from_unknown(value)?;
            Argument::Payloads(list.into_iter().map(bytes).collect())
        }
        Kind::AclList => Argument::Acl(acl(Vec::from_unknown(value)?)),
        Kind::AuthList => {
            let pairs = Vec::<(String, BufferSlice<'_>)>::from_unknown(value)?.into_iter();
            Argument::Credentials(pairs.map(|(scheme, secret)| (scheme, bytes(secret))).collect())
        }
        Kind::MultiOps => {
            let entries = Vec::<MultiEntry<'_>>::from_unknown(value)?;
            let ops: Result<_, _> = entries.into_iter().map(multi).collect();
            return Ok(ops.map(Argument::MultiOps));
        }
        Kind::Template => {
            let template = ClassInstance::<NativeTemplate>::from_unknown(value)?;
            Argument::Template(template.inner.resolve())
        }
        Kind::Calls => Argument::Calls(template::calls(value)?.into()),
        Kind::Job if value.get_type()? == ValueType::String => {
            Argument::Text(String::from_unknown(value)?)
        }
        Kind::Job => {
            Argument::Job(ClassInstance::<NativeJobHandle>::from_unknown(value)?.inner.clone())
        }
        Kind::Hold => {
            let (client, hold) = <(ClassInstance<'_, NativeClient>, i64)>::from_unknown(value)?;
            let hold = client.inner().provided_hold(hold.cast_unsigned());
            return Ok(hold.map(|hold| Argument::Hold(Box::new(hold))));
        }
        _ => Argument::Number(i64::from_unknown(value)?),
    }))
}

/// Converts the arguments of the operation `name`. The results nest as in [`convert_argument`].
pub(crate) fn convert_arguments(
    name: &str,
    values: Vec<Unknown<'_>>,
) -> napi::Result<Result<Vec<Argument>, Error>> {
    let args = API.entry(name).map(|entry| entry.args).unwrap_or_default();
    let mut list = Vec::with_capacity(values.len());
    for (value, arg) in values.into_iter().zip(args) {
        list.push(convert_argument(arg, value)?);
    }
    Ok(list.into_iter().collect())
}

//! Converts JavaScript arguments to glue types. The TypeScript layer has already checked their
//! types.

use bytes::Bytes;
use napi::bindgen_prelude::BufferSlice;
use pinfold_glue::enumeration::create_mode;
use pinfold_glue::{Acl, Error, Id, MultiOp, ReadOp};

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

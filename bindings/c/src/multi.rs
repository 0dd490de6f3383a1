//! Functions that build a multi, which is a list of operations that the server applies atomically.

use std::sync::{Arc, Mutex};

use pinfold_glue::MultiOp;
use pinfold_glue::enumeration::create_mode;
use pinfold_system::internal::lock;

use crate::argconv::{CAcls, CBytes, CText, SizeLimit};
use crate::failure::{Failure, catch_panic, guard, set_last_error};
use crate::kinds::{pinfold_multi_t, pinfold_status_t};
use crate::registry::{self, HandleType};

/// The state behind a `pinfold_multi_t` handle, which holds the operations added so far.
#[derive(Default)]
pub(crate) struct Multi(Mutex<Vec<MultiOp>>);

impl HandleType for Multi {
    type Opaque = pinfold_multi_t;
    const NAME: &'static str = "multi";
}

impl Multi {
    /// Returns a copy of the operations in `multi`.
    pub(crate) fn copies(multi: *const pinfold_multi_t) -> Result<Vec<MultiOp>, Failure> {
        let multi = registry::get::<Multi>(multi)?;
        Ok(lock(&multi.0).clone())
    }

    /// Returns a copy of the operations in `multi`, or an empty list if `multi` is NULL.
    pub(crate) fn copies_or_none(multi: *const pinfold_multi_t) -> Result<Vec<MultiOp>, Failure> {
        if multi.is_null() { Ok(Vec::new()) } else { Multi::copies(multi) }
    }
}

fn add(
    multi: *mut pinfold_multi_t,
    op: impl FnOnce() -> Result<MultiOp, Failure>,
) -> pinfold_status_t {
    guard(|| {
        let multi = registry::get::<Multi>(multi)?;
        let op = op()?;
        lock(&multi.0).push(op);
        Ok(())
    })
}

/// Creates an empty multi. The caller must free it with `pinfold_multi_free`. Returns NULL only
/// after an internal error.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_new() -> *mut pinfold_multi_t {
    catch_panic(|| Ok(registry::insert(Arc::new(Multi::default())))).unwrap_or_else(|failure| {
        set_last_error(&failure);
        std::ptr::null_mut()
    })
}

/// Frees a multi. Does nothing if `multi` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_free(multi: *mut pinfold_multi_t) -> pinfold_status_t {
    guard(|| registry::remove::<Multi>(multi).map(drop))
}

/// Appends an operation that creates a znode. The arguments are copied, and have the same meaning
/// as in `pinfold_client_create`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_create(
    multi: *mut pinfold_multi_t,
    path: CText,
    data: CBytes,
    data_length: usize,
    mode: i32,
    acl: CAcls,
    acl_count: usize,
) -> pinfold_status_t {
    add(multi, || {
        Ok(MultiOp::Create {
            path: path.required("path")?,
            data: data.nullable(data_length, "data", SizeLimit::ANY)?,
            mode: create_mode(mode)?,
            acl: acl.copied(acl_count)?,
            ttl_ms: 0,
        })
    })
}

/// Appends an operation that creates a znode with a TTL. The arguments are copied, and have the
/// same meaning as in `pinfold_client_create_ttl`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_create_ttl(
    multi: *mut pinfold_multi_t,
    path: CText,
    data: CBytes,
    data_length: usize,
    mode: i32,
    ttl_ms: i64,
    acl: CAcls,
    acl_count: usize,
) -> pinfold_status_t {
    add(multi, || {
        Ok(MultiOp::Create {
            path: path.required("path")?,
            data: data.nullable(data_length, "data", SizeLimit::ANY)?,
            mode: create_mode(mode)?,
            acl: acl.copied(acl_count)?,
            ttl_ms,
        })
    })
}

/// Appends an operation that deletes a znode. The arguments are copied, and have the same meaning
/// as in `pinfold_client_delete`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_delete(
    multi: *mut pinfold_multi_t,
    path: CText,
    version: i32,
) -> pinfold_status_t {
    add(multi, || Ok(MultiOp::Delete { path: path.required("path")?, version }))
}

/// Appends an operation that sets the data of a znode. The arguments are copied, and have the same
/// meaning as in `pinfold_client_set`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_set(
    multi: *mut pinfold_multi_t,
    path: CText,
    data: CBytes,
    data_length: usize,
    version: i32,
) -> pinfold_status_t {
    add(multi, || {
        let data = data.nullable(data_length, "data", SizeLimit::ANY)?;
        Ok(MultiOp::SetData { path: path.required("path")?, data, version })
    })
}

/// Appends a check that fails the multi unless the znode exists and has the given version. Pass
/// `PINFOLD_ANY_VERSION` to check only that the znode exists. The path is copied.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_check(
    multi: *mut pinfold_multi_t,
    path: CText,
    version: i32,
) -> pinfold_status_t {
    add(multi, || Ok(MultiOp::Check { path: path.required("path")?, version }))
}

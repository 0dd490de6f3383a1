//! Functions that build a multi read, which sends several reads in one request. Each read succeeds
//! or fails independently.

use std::sync::{Arc, Mutex};

use pinfold_glue::ReadOp;
use pinfold_system::internal::lock;

use crate::argconv::CText;
use crate::failure::{Failure, catch_panic, guard, set_last_error};
use crate::kinds::{pinfold_multi_read_t, pinfold_status_t};
use crate::registry::{self, HandleType};

/// The state behind a `pinfold_multi_read_t` handle, which holds the reads added so far.
#[derive(Default)]
pub(crate) struct MultiRead(Mutex<Vec<ReadOp>>);

impl HandleType for MultiRead {
    type Opaque = pinfold_multi_read_t;
    const NAME: &'static str = "multi read";
}

impl MultiRead {
    /// Returns a copy of the operations in `reads`.
    pub(crate) fn copies(reads: *const pinfold_multi_read_t) -> Result<Vec<ReadOp>, Failure> {
        let reads = registry::get::<MultiRead>(reads)?;
        Ok(lock(&reads.0).clone())
    }
}

fn add(
    reads: *mut pinfold_multi_read_t,
    op: impl FnOnce() -> Result<ReadOp, Failure>,
) -> pinfold_status_t {
    guard(|| {
        let reads = registry::get::<MultiRead>(reads)?;
        let op = op()?;
        lock(&reads.0).push(op);
        Ok(())
    })
}

/// Creates an empty multi read. The caller must free it with `pinfold_multi_read_free`. Returns
/// NULL only after an internal error.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_read_new() -> *mut pinfold_multi_read_t {
    catch_panic(|| Ok(registry::insert(Arc::new(MultiRead::default())))).unwrap_or_else(|failure| {
        set_last_error(&failure);
        std::ptr::null_mut()
    })
}

/// Frees a multi read. Does nothing if `reads` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_read_free(reads: *mut pinfold_multi_read_t) -> pinfold_status_t {
    guard(|| registry::remove::<MultiRead>(reads).map(drop))
}

/// Appends an operation that reads the data and stat of a znode. The path is copied.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_read_get(
    reads: *mut pinfold_multi_read_t,
    path: CText,
) -> pinfold_status_t {
    add(reads, || Ok(ReadOp::GetData { path: path.required("path")? }))
}

/// Appends an operation that lists the children of a znode. The path is copied.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_multi_read_get_children(
    reads: *mut pinfold_multi_read_t,
    path: CText,
) -> pinfold_status_t {
    add(reads, || Ok(ReadOp::GetChildren { path: path.required("path")? }))
}

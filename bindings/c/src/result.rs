//! Accessors for the per-operation results in the reply to a multi or a multi read.

use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::ptr;

use crate::failure::{INVALID_ARGUMENT, OK};
use crate::kinds::{pinfold_reply_t, pinfold_stat_t, pinfold_status_t};
use crate::part_result::PartResult;
use crate::reply::{Reply, copy_out, field, pointer};

/// Applies `read` to the result at `index`. Returns `fallback` if the handle is invalid or the
/// index is out of range.
fn part<T: Copy>(
    reply: *const pinfold_reply_t,
    index: usize,
    fallback: T,
    read: impl FnOnce(&PartResult) -> T,
) -> T {
    field(reply, fallback, |reply: &Reply| reply.results.get(index).map_or(fallback, read))
}

/// Returns the number of results in the reply to a successful multi or multi read. There is one
/// result for each operation.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_count(reply: *const pinfold_reply_t) -> usize {
    field(reply, 0, |reply| reply.results.len())
}

/// Returns the path of a znode that a multi created. `index` is the position of the operation in
/// the multi. Returns NULL if that operation is not a create. The string is valid until the reply
/// is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_path(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const c_char {
    field(reply, ptr::null(), |reply| {
        pointer(reply.results.get(index).and_then(|result| result.path.as_ref()))
    })
}

/// Copies the stat from operation `index` to `*stat` and returns 1.
///
/// In a multi, the create and set operations have a stat. In a multi read, the get operations have
/// a stat. For any other operation, this function returns 0 and leaves `*stat` unchanged.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_stat(
    reply: *const pinfold_reply_t,
    index: usize,
    stat: Option<&mut MaybeUninit<pinfold_stat_t>>,
) -> i32 {
    field(reply, 0, |reply| copy_out(reply.results.get(index).and_then(|result| result.stat), stat))
}

/// Returns the status of operation `index`. The reads of a multi read can fail individually, while
/// every operation of a successful multi has the status `PINFOLD_OK`. Returns
/// `PINFOLD_ERR_INVALID_ARGUMENT` if `index` is out of range.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_status(
    reply: *const pinfold_reply_t,
    index: usize,
) -> pinfold_status_t {
    part(reply, index, INVALID_ARGUMENT, |result| {
        result.failure.as_ref().map_or(OK, |failure| failure.code)
    })
}

/// Returns the path of a failed read in a multi read. `index` is the position of the read. Returns
/// NULL if that read succeeded. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_error_path(
    reply: *const pinfold_reply_t,
    index: usize,
) -> *const c_char {
    part(reply, index, ptr::null(), |result| {
        pointer(result.failure.as_ref().and_then(|failure| failure.path.as_ref()))
    })
}

/// Returns the data from operation `index` of a multi read, and stores its length in `*length`
/// unless `length` is NULL. The data is not NUL-terminated and is valid until the reply is freed.
///
/// Returns NULL with length 0 if the znode's data is null or the operation is not a successful get.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_data(
    reply: *const pinfold_reply_t,
    index: usize,
    length: Option<&mut MaybeUninit<usize>>,
) -> *const u8 {
    let (data, count) = part(reply, index, (ptr::null(), 0), |result| {
        result.data.as_ref().map_or((ptr::null(), 0), |data| (data.as_ptr(), data.len()))
    });
    if let Some(length) = length {
        length.write(count);
    }
    data
}

/// Returns the number of children in one result of a multi read. `index` is the position of the
/// read. Returns 0 if that read does not list children.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_child_count(
    reply: *const pinfold_reply_t,
    index: usize,
) -> usize {
    part(reply, index, 0, |result| result.names.len())
}

/// Returns the name of a child from a multi read. `index` selects the read, and `child` selects an
/// entry in that read's list of children. Returns NULL if either index is out of range.
///
/// Children are in no particular order. The string is valid until the reply is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_reply_result_child(
    reply: *const pinfold_reply_t,
    index: usize,
    child: usize,
) -> *const c_char {
    part(reply, index, ptr::null(), |result| pointer(result.names.get(child)))
}

//! Converts pointer arguments from C into owned Rust values.
//!
//! Apart from the `exceptions` module, all of the crate's unsafe code lives here. Each kind of
//! pointer has its own `#[repr(transparent)]` wrapper with no public constructor, so a wrapper
//! always holds a pointer that came from C.
//!
//! The reads are sound because pinfold.h requires pointer arguments to be valid for the duration of
//! the call. All borrowed data is copied before the call returns.

use std::ffi::{CStr, c_char, c_void};
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use pinfold_glue::{Acl, Argument};

use crate::exceptions::{self, Word};
use crate::failure::{BAD_ARGUMENTS, Failure, INVALID_ARGUMENT, SYSTEM_ERROR};
use crate::generated::options::{pinfold_client_options_t, pinfold_submit_options_t};
use crate::kinds::{
    pinfold_acl_t, pinfold_app_options_t, pinfold_bytes_t, pinfold_destroy_fn,
    pinfold_election_options_t, pinfold_member_options_t, pinfold_status_t,
    pinfold_watch_options_t,
};

/// The largest length or count that the protocol can express. A larger one is usually a negative
/// number that was converted to an unsigned type.
const MAX_LENGTH: usize = i32::MAX as usize;

/// Stores NULL in an output parameter, and returns it. Fails if the parameter is NULL.
pub(crate) fn clear<'a, T>(
    target: Option<&'a mut MaybeUninit<*mut T>>,
    name: &str,
) -> Result<&'a mut *mut T, Failure> {
    let target = target.ok_or_else(|| Failure::argument(format!("{name} is NULL")))?;
    Ok(target.write(std::ptr::null_mut()))
}

/// The number of bytes above which a buffer is rejected without being read.
#[derive(Clone, Copy)]
pub(crate) struct SizeLimit {
    bytes: usize,
    code: pinfold_status_t,
}

impl SizeLimit {
    /// The limit of a buffer that belongs to no client yet.
    pub(crate) const ANY: SizeLimit = SizeLimit::recipe(MAX_LENGTH);

    /// Returns the limit for an argument of a session request.
    pub(crate) const fn request(max_request_bytes: usize) -> SizeLimit {
        SizeLimit { bytes: max_request_bytes, code: BAD_ARGUMENTS }
    }

    /// Returns the limit for an argument of a recipe operation.
    pub(crate) const fn recipe(max_request_bytes: usize) -> SizeLimit {
        SizeLimit { bytes: max_request_bytes, code: INVALID_ARGUMENT }
    }

    pub(crate) fn check(self, length: usize, name: &str) -> Result<(), Failure> {
        let SizeLimit { bytes, code } = self;
        let (code, limit) = match length {
            _ if length > MAX_LENGTH => (INVALID_ARGUMENT, MAX_LENGTH.to_string()),
            _ if length > bytes => (code, format!("{bytes}, the client's max_request_bytes")),
            _ => return Ok(()),
        };
        let text = format!("{name} is too large: it has {length} bytes, but the limit is {limit}");
        Err(Failure::new(code, &text))
    }
}

/// A `const char *` argument that points to a NUL-terminated UTF-8 string. The library borrows the
/// string for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CText(*const c_char);

impl CText {
    /// Makes this string the path of `failure`.
    pub(crate) fn locate(self, failure: Failure) -> Failure {
        let path = self.required("path").ok().and_then(|path| std::ffi::CString::new(path).ok());
        Failure { path, ..failure }
    }

    /// Copies the string. Returns an error that mentions `name` if the pointer is NULL or the
    /// string is not valid UTF-8.
    pub(crate) fn required(self, name: &str) -> Result<String, Failure> {
        self.optional(name)?.ok_or_else(|| Failure::argument(format!("{name} is NULL")))
    }

    /// Copies the description of a failure. Invalid UTF-8 is replaced with U+FFFD, because
    /// rejecting the description would lose the failure.
    pub(crate) fn lossy(self, name: &str) -> Result<String, Failure> {
        let text = self.borrowed().ok_or_else(|| Failure::argument(format!("{name} is NULL")))?;
        Ok(text.to_string_lossy().into_owned())
    }

    fn borrowed(&self) -> Option<&CStr> {
        // Safety: the pointer is not NULL, and the caller guarantees that it points to a
        // NUL-terminated string for the duration of the call.
        (!self.0.is_null()).then(|| unsafe { CStr::from_ptr(self.0) })
    }

    /// Copies the string, or returns `None` if the pointer is NULL.
    pub(crate) fn optional(self, name: &str) -> Result<Option<String>, Failure> {
        let Some(text) = self.borrowed() else { return Ok(None) };
        match text.to_str() {
            Ok(text) => Ok(Some(text.to_owned())),
            Err(error) => Err(Failure::argument(format!(
                "{name} is not valid UTF-8: invalid byte at offset {}",
                error.valid_up_to()
            ))),
        }
    }
}

/// A `const void *` argument that points to a buffer. The library borrows the buffer for the
/// duration of the call. The next argument holds the buffer's length.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CBytes(*const c_void);

impl CBytes {
    /// Copies the buffer. Returns `None` for a NULL pointer with length 0, which represents
    /// ZooKeeper's null data.
    pub(crate) fn nullable(
        self,
        length: usize,
        name: &str,
        limit: SizeLimit,
    ) -> Result<Option<Bytes>, Failure> {
        if self.0.is_null() {
            return match length {
                0 => Ok(None),
                _ => Err(Failure::argument(format!("{name} is NULL, but its length is {length}"))),
            };
        }
        limit.check(length, name)?;
        let mut copy = Vec::new();
        copy.try_reserve_exact(length).map_err(|_| {
            Failure::new(
                SYSTEM_ERROR,
                &format!("cannot allocate {length} bytes for a copy of {name}"),
            )
        })?;
        // Safety: the pointer is not NULL, and the caller guarantees that `length` bytes are
        // readable for the duration of the call.
        let bytes = unsafe { std::slice::from_raw_parts(self.0.cast::<u8>(), length) };
        copy.extend_from_slice(bytes);
        Ok(Some(copy.into()))
    }

    /// Copies the buffer, treating a NULL pointer with length 0 as empty data.
    pub(crate) fn copied(
        self,
        length: usize,
        name: &str,
        limit: SizeLimit,
    ) -> Result<Bytes, Failure> {
        Ok(self.nullable(length, name, limit)?.unwrap_or_default())
    }
}

/// A `const char *const *` argument that points to an array of strings. The library borrows the
/// array for the duration of the call. The next argument holds the number of strings.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CTexts(*const CText);

impl CTexts {
    /// Copies the strings, treating a NULL pointer with count 0 as an empty list.
    pub(crate) fn copied(self, count: usize, name: &str) -> Result<Vec<String>, Failure> {
        borrow_array(self.0, count, name)?.iter().map(|text| text.required(name)).collect()
    }

    /// Copies the strings, or returns `None` if the pointer is NULL.
    pub(crate) fn optional(self, count: usize, name: &str) -> Result<Option<Vec<String>>, Failure> {
        (!self.0.is_null()).then(|| self.copied(count, name)).transpose()
    }
}

/// A `const pinfold_bytes_t *` argument that points to an array of buffers. The library borrows the
/// array for the duration of the call. The next argument holds the number of buffers.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CPayloads(*const pinfold_bytes_t);

impl CPayloads {
    /// Copies the buffers, treating a NULL pointer with count 0 as an empty list.
    pub(crate) fn copied(
        self,
        count: usize,
        name: &str,
        limit: SizeLimit,
    ) -> Result<Vec<Bytes>, Failure> {
        let buffers = borrow_array(self.0, count, name)?;
        for buffer in buffers {
            limit.check(buffer.length, name)?;
        }
        buffers
            .iter()
            .map(|buffer| CBytes(buffer.data).copied(buffer.length, name, limit))
            .collect()
    }
}

/// A `const pinfold_acl_t *` argument that points to an array of ACL entries. The library borrows
/// the array for the duration of the call. The next argument holds the number of entries.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CAcls(*const pinfold_acl_t);

impl CAcls {
    /// Copies the entries. A NULL pointer with count 0 stands for the client's default ACL.
    pub(crate) fn copied(self, count: usize) -> Result<Vec<Acl>, Failure> {
        Ok(self.optional(count)?.unwrap_or_else(Acl::client_default))
    }

    /// Copies the entries, or returns `None` for a NULL pointer with count 0.
    pub(crate) fn optional(self, count: usize) -> Result<Option<Vec<Acl>>, Failure> {
        if self.0.is_null() && count == 0 {
            return Ok(None);
        }
        let entries = borrow_array(self.0, count, "acl")?;
        let copy = |entry: &pinfold_acl_t| {
            let scheme = CText(entry.scheme).required("acl scheme")?;
            let id = CText(entry.id).required("acl id")?;
            Ok(Acl::new(entry.perms, scheme, id))
        };
        entries.iter().map(copy).collect::<Result<_, Failure>>().map(Some)
    }
}

/// Borrows a C array of `count` elements. The slice must not outlive the current call from C.
fn borrow_array<'a, T>(first: *const T, count: usize, name: &str) -> Result<&'a [T], Failure> {
    if count == 0 {
        return Ok(&[]);
    }
    if first.is_null() || !first.is_aligned() {
        return Err(Failure::argument(format!(
            "{name} is NULL or misaligned, but its count is {count}"
        )));
    }
    let limit = MAX_LENGTH.min(isize::MAX as usize / size_of::<T>());
    if count > limit {
        return Err(Failure::argument(format!(
            "{name} is too large: it has {count} elements, but the limit is {limit}"
        )));
    }
    // Safety: the pointer is non-null and aligned, and the caller guarantees that `count` elements
    // are readable. The slice never leaves this module, so it cannot outlive the call.
    Ok(unsafe { std::slice::from_raw_parts(first, count) })
}

/// An options struct that can grow between releases.
///
/// The first field holds the size of the struct, as defined by the caller's version of the header.
/// Fields that the caller's header lacks have their default values.
///
/// # Safety
///
/// The type must be `repr(C)`, its first field must be the size as a `usize`, and every bit pattern
/// must be a valid value.
pub(crate) unsafe trait Extensible: Copy + Default {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for pinfold_client_options_t {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for crate::kinds::pinfold_server_options_t {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for pinfold_submit_options_t {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for pinfold_app_options_t {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for pinfold_election_options_t {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for pinfold_member_options_t {}

// Safety: the struct is `repr(C)`, starts with its size, and contains only numbers and pointers.
unsafe impl Extensible for pinfold_watch_options_t {}

/// Copies the caller's options struct. Returns `None` if the pointer is NULL.
///
/// The size of the struct can differ from ours, because the caller may have been compiled against
/// an older or a newer header.
fn read_options<T: Extensible>(raw_options: *const T) -> Result<Option<T>, Failure> {
    if raw_options.is_null() {
        return Ok(None);
    }
    if !raw_options.is_aligned() {
        return Err(Failure::argument("options is misaligned".into()));
    }
    // Safety: the pointer is non-null and aligned, and the struct starts with its size.
    let size = unsafe { raw_options.cast::<usize>().read() };
    check_size(size)?;
    let mut options = T::default();
    let copy_length = size.min(size_of::<T>());
    // Safety: the caller guarantees that `size` bytes are readable. The copy is limited to the size
    // of `T`, and every bit pattern is a valid `T`.
    unsafe {
        let target = (&raw mut options).cast::<u8>();
        std::ptr::copy_nonoverlapping(raw_options.cast::<u8>(), target, copy_length);
    }
    Ok(Some(options))
}

/// Writes the default values into the caller's options struct.
///
/// The size of the struct can differ from ours, because the caller may have been compiled against
/// an older or a newer header.
fn init_options<T: Extensible>(target: *mut T, size: usize) -> Result<(), Failure> {
    if target.is_null() || !target.is_aligned() {
        return Err(Failure::argument("options is NULL or misaligned".into()));
    }
    check_size(size)?;
    let defaults = T::default();
    // Safety: the caller guarantees that `size` bytes are writable, and we write no more than that.
    // If the caller's header is newer than this library, we set the extra fields to zero. Every
    // future field must therefore treat zero as its default.
    unsafe {
        let bytes = target.cast::<u8>();
        bytes.write_bytes(0, size);
        let source = (&raw const defaults).cast::<u8>();
        std::ptr::copy_nonoverlapping(source, bytes, size.min(size_of::<T>()));
        target.cast::<usize>().write(size);
    }
    Ok(())
}

fn check_size(size: usize) -> Result<(), Failure> {
    if size < size_of::<usize>() || size > 1 << 16 {
        let text = format!("invalid options.size {size}: use sizeof or the _init function");
        return Err(Failure::argument(text));
    }
    Ok(())
}

/// A `pinfold_client_options_t *` argument that the library initializes.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CClientOptionsOut(*mut pinfold_client_options_t);

impl CClientOptionsOut {
    /// Writes the default client options into the first `size` bytes of the struct.
    pub(crate) fn fill(self, size: usize) -> Result<(), Failure> {
        init_options(self.0, size)
    }
}

/// A `const pinfold_client_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CClientOptions(*const pinfold_client_options_t);

impl CClientOptions {
    /// Copies the options, using defaults for fields that are missing from the caller's header.
    /// Returns an error if the pointer is NULL.
    pub(crate) fn read(self) -> Result<pinfold_client_options_t, Failure> {
        read_options(self.0)?.ok_or_else(|| Failure::argument("options is NULL".into()))
    }
}

/// A `pinfold_server_options_t *` argument that the library initializes.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CServerOptionsOut(*mut crate::kinds::pinfold_server_options_t);

impl CServerOptionsOut {
    /// Writes the default server options into the first `size` bytes of the struct.
    pub(crate) fn fill(self, size: usize) -> Result<(), Failure> {
        init_options(self.0, size)
    }
}

/// A `const pinfold_server_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CServerOptions(*const crate::kinds::pinfold_server_options_t);

impl CServerOptions {
    /// Copies the options, using defaults for fields that are missing from the caller's header.
    /// Returns the default options if the pointer is NULL.
    pub(crate) fn read(self) -> Result<crate::kinds::pinfold_server_options_t, Failure> {
        Ok(read_options(self.0)?.unwrap_or_default())
    }
}

/// A `pinfold_submit_options_t *` argument that the library initializes.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CSubmitOptionsOut(*mut pinfold_submit_options_t);

impl CSubmitOptionsOut {
    /// Writes the default submit options into the first `size` bytes of the struct.
    pub(crate) fn fill(self, size: usize) -> Result<(), Failure> {
        init_options(self.0, size)
    }
}

/// A `const pinfold_submit_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CSubmitOptions(*const pinfold_submit_options_t);

impl CSubmitOptions {
    /// Copies the options, using defaults for fields that are missing from the caller's header.
    /// Returns the default options if the pointer is NULL.
    pub(crate) fn read(self) -> Result<pinfold_submit_options_t, Failure> {
        Ok(read_options(self.0)?.unwrap_or_default())
    }
}

/// A `pinfold_app_options_t *` argument that the library initializes.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CAppOptionsOut(*mut pinfold_app_options_t);

impl CAppOptionsOut {
    /// Writes the default App options into the first `size` bytes of the struct.
    pub(crate) fn fill(self, size: usize) -> Result<(), Failure> {
        init_options(self.0, size)
    }
}

/// A `const pinfold_app_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CAppOptions(*const pinfold_app_options_t);

impl CAppOptions {
    /// Copies the options and the client options that they point to, if any. Returns the default
    /// options if the pointer is NULL.
    pub(crate) fn read(
        self,
    ) -> Result<(pinfold_app_options_t, Option<pinfold_client_options_t>), Failure> {
        let options = read_options(self.0)?.unwrap_or_default();
        Ok((options, read_options(options.client)?))
    }
}

/// A `const pinfold_election_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CElectionOptions(*const pinfold_election_options_t);

impl CElectionOptions {
    /// Copies the options and the data that they point to. Returns the default options if the
    /// pointer is NULL.
    pub(crate) fn read(
        self,
        limit: SizeLimit,
    ) -> Result<(pinfold_election_options_t, Bytes), Failure> {
        let options = read_options(self.0)?.unwrap_or_default();
        Ok((options, CBytes(options.data).copied(options.data_length, "options.data", limit)?))
    }
}

/// A `const pinfold_member_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CMemberOptions(*const pinfold_member_options_t);

impl CMemberOptions {
    /// Copies the options and the data that they point to. Returns the default options if the
    /// pointer is NULL.
    pub(crate) fn read(
        self,
        limit: SizeLimit,
    ) -> Result<(pinfold_member_options_t, Bytes), Failure> {
        let options = read_options(self.0)?.unwrap_or_default();
        Ok((options, CBytes(options.data).copied(options.data_length, "options.data", limit)?))
    }
}

/// A `const pinfold_watch_options_t *` argument that is borrowed for the duration of the call.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct CWatchOptions(*const pinfold_watch_options_t);

impl CWatchOptions {
    /// Copies the options. Returns the default options if the pointer is NULL.
    pub(crate) fn read(self) -> Result<pinfold_watch_options_t, Failure> {
        Ok(read_options(self.0)?.unwrap_or_default())
    }
}

/// Wraps a string field of an options struct. The struct must have come from C in the current call.
pub(crate) fn text(pointer: *const c_char) -> CText {
    CText(pointer)
}

/// Wraps a string array field of an options struct. The struct must have come from C in the current
/// call.
pub(crate) fn texts(pointer: *const *const c_char) -> CTexts {
    CTexts(pointer.cast())
}

/// Copies a list of `name=value` strings from an options struct, which must have come from C in
/// the current call.
pub(crate) fn properties(
    pointer: *const *const c_char,
    count: usize,
    name: &str,
) -> Result<Vec<(String, String)>, Failure> {
    let pair = |text: String| match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(Failure::argument(format!("invalid {name} {text:?}: expected name=value"))),
    };
    texts(pointer).copied(count, name)?.into_iter().map(pair).collect()
}

/// Wraps an ACL field of an options struct. The struct must have come from C in the current call.
pub(crate) fn acls(pointer: *const pinfold_acl_t) -> CAcls {
    CAcls(pointer)
}

/// Copies the credentials of the client options, which must have come from C in the current call.
pub(crate) fn credentials(options: &pinfold_client_options_t) -> Result<Argument, Failure> {
    let Some(scheme) = text(options.auth_scheme).optional("options.auth_scheme")? else {
        return Ok(Argument::Credentials(Vec::new()));
    };
    let limit = SizeLimit::recipe(options.max_request_bytes as usize);
    let auth = CBytes(options.auth).copied(options.auth_length, "options.auth", limit)?;
    Ok(Argument::Credentials(vec![(scheme, auth)]))
}

/// The `user_data` pointer of a callback, together with its destroy function.
///
/// The destroy function is called when this value is dropped. This guarantees that the function
/// runs exactly once on every code path.
pub(crate) struct UserData {
    pointer: *mut c_void,
    destroy: pinfold_destroy_fn,
    /// The number of times that the application has passed the pointer, and expects `destroy`.
    references: AtomicUsize,
}

// Safety: the application is responsible for making `user_data` thread-safe. The header documents
// that callbacks and destroy functions run on another thread. The library itself never dereferences
// the pointer.
unsafe impl Send for UserData {}

// Safety: a shared reference only exposes the pointer, which the library never dereferences. The
// header documents which callbacks run concurrently.
unsafe impl Sync for UserData {}

impl UserData {
    pub(crate) fn new(pointer: *mut c_void, destroy: pinfold_destroy_fn) -> UserData {
        UserData { pointer, destroy, references: AtomicUsize::new(1) }
    }

    /// Takes over the destruction of `other`, if it has the same pointer and destroy function.
    pub(crate) fn absorb(&self, other: &UserData) {
        let identity =
            |data: &UserData| (data.pointer, data.destroy.map(|destroy| destroy as Word));
        if identity(self) == identity(other) {
            let references = other.references.swap(0, Ordering::Relaxed);
            self.references.fetch_add(references, Ordering::Relaxed);
        }
    }

    pub(crate) fn pointer(&self) -> *mut c_void {
        self.pointer
    }

    /// Invokes `callback` with the `user_data` pointer, followed by the given arguments.
    pub(crate) fn call(&self, callback: Word, [a, b, c]: [Word; 3]) -> Result<(), Failure> {
        exceptions::call(callback, [self.pointer, a, b, c])
    }
}

impl Drop for UserData {
    fn drop(&mut self) {
        let Some(destroy) = self.destroy else { return };
        for _ in 0..self.references.load(Ordering::Relaxed) {
            if let Err(failure) = self.call(destroy as Word, [std::ptr::null(); 3]) {
                failure.report();
            }
        }
    }
}

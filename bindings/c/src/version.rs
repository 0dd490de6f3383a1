//! Functions that describe this build of the library.

use std::ffi::{CString, c_char};
use std::sync::OnceLock;

use pinfold_glue::table;

use crate::failure::c_string;

/// Returns the version of the linked library, such as "0.1.0". Compare it with `PINFOLD_VERSION` to
/// detect a mismatch with the header. The string is static and must not be freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_version() -> *const c_char {
    static VERSION: OnceLock<CString> = OnceLock::new();
    VERSION.get_or_init(|| c_string(table::API.version)).as_ptr()
}

/// Returns a JSON description of the operations, enumerations and errors that this library
/// supports. The string is static and must not be freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_api_json() -> *const c_char {
    static JSON: OnceLock<CString> = OnceLock::new();
    JSON.get_or_init(|| c_string(&table::json())).as_ptr()
}

//! Functions that run a full server inside the calling process, for tests and small applications.

use std::ffi::{CString, c_char};
use std::mem::MaybeUninit;
use std::sync::Arc;

use pinfold_glue::Argument;
use pinfold_glue::{self as glue, ServerOptions};
use pinfold_system::internal::BlockedSignals;

use crate::argconv::{CServerOptions, CServerOptionsOut, properties, text};
use crate::failure::{Failure, c_string, catch_panic, guard};
use crate::kinds::{pinfold_server_t, pinfold_status_t};
use crate::registry::{self, HandleType};

/// The state behind a `pinfold_server_t` handle.
pub(crate) struct Server {
    glue: glue::Server,
    address: CString,
}

impl HandleType for Server {
    type Opaque = pinfold_server_t;
    const NAME: &'static str = "server";
}

/// Initializes `options` with the default values. Pass `sizeof(pinfold_server_options_t)` as
/// `size`, so that the library knows which fields the caller's header has.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `options` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_server_options_init(
    options: CServerOptionsOut,
    size: usize,
) -> pinfold_status_t {
    guard(|| options.fill(size))
}

/// Starts a server in this process and stores its handle in `*server`. Blocks until the server has
/// recovered its data and accepts clients. The caller must free the handle with
/// `pinfold_server_free`. On failure, `*server` is set to NULL.
///
/// If `options` is NULL, the server uses a free port on the loopback interface and a temporary data
/// directory.
///
/// Errors: `PINFOLD_ERR_SERVER` if the address is in use or the data directory cannot be used.
/// `pinfold_last_message` returns the reason.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_server_start(
    options: CServerOptions,
    server: Option<&mut MaybeUninit<*mut pinfold_server_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = server.ok_or_else(|| Failure::argument("server is NULL".into()))?;
        target.write(std::ptr::null_mut());
        let raw = options.read()?;
        let options = ServerOptions {
            listen: text(raw.listen).optional("options.listen")?,
            data_dir: text(raw.data_dir).optional("options.data_dir")?,
            tick_time_ms: raw.tick_time_ms,
            properties: properties(raw.properties, raw.property_count, "options.properties")?,
        };
        let _blocked = BlockedSignals::block();
        let glue = glue::Server::start(options)?;
        let address = c_string(glue.address());
        target.write(registry::insert(Arc::new(Server { glue, address })));
        Ok(())
    })
}

/// Returns the `host:port` address that the server listens on, for use as a client's `hosts`
/// option. Returns an empty string if the handle is invalid. The string is valid until the server
/// is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_server_address(server: *const pinfold_server_t) -> *const c_char {
    catch_panic(|| Ok(registry::get::<Server>(server)?.address.as_ptr())).unwrap_or(c"".as_ptr())
}

/// Stops the server, and blocks until all acknowledged writes are on disk. This function is
/// idempotent. The handle stays valid until it is passed to `pinfold_server_free`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_server_stop(server: *mut pinfold_server_t) -> pinfold_status_t {
    guard(|| Ok(registry::get::<Server>(server)?.glue.stop()?))
}

/// Injects a fault into the server. `name` is the name of the operation in the API table.
pub(crate) fn control(
    server: *mut pinfold_server_t,
    name: &str,
    arguments: Vec<Argument>,
) -> pinfold_status_t {
    guard(|| {
        let server = registry::get::<Server>(server)?;
        // The operation may restart the server, which spawns new threads.
        let _blocked = BlockedSignals::block();
        Ok(server.glue.call(name, arguments)?)
    })
}

/// Stops the server if it is running and frees its handle. If the server uses a temporary data
/// directory, the directory is deleted. Does nothing if `server` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_server_free(server: *mut pinfold_server_t) -> pinfold_status_t {
    guard(|| match registry::remove::<Server>(server)? {
        Some(server) => Ok(server.glue.stop()?),
        None => Ok(()),
    })
}

//! Watches that pass a znode's data or children, or a partitioner's owners, to a callback.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::time::Duration;

use pinfold_glue::Op;

use crate::argconv::{CText, CWatchOptions, UserData};
use crate::callbacks::{Armed, Listener, StateCallback};
use crate::dispatch::{Client, call, timeout};
use crate::failure::{Failure, WOULD_DEADLOCK, guard};
use crate::kinds::{
    pinfold_children_fn, pinfold_client_t, pinfold_data_fn, pinfold_owners_fn, pinfold_status_t,
};
use crate::latch::Latch;
use crate::registry;

/// Calls `callback` with the data of the znode at `path`, and again after every change. The znode
/// does not need to exist. This function blocks until it has been read for the first time.
///
/// The watch can skip states, but always reaches the latest, also after an outage or an expired
/// session. It runs until `pinfold_watch_close` is called or the client is closed.
///
/// - `user_data`: The first argument of `callback` and of the functions in `options`.
/// - `options`: The options, or NULL for the defaults.
/// - `watch`: Receives the handle before the first callback, or 0 after a failure. May be NULL.
///
/// Errors: `PINFOLD_ERR_NO_AUTH` if the ACL denies the read. `PINFOLD_ERR_INVALID_ARGUMENT` if
/// `path` is invalid or `callback` is NULL. `PINFOLD_ERR_WOULD_DEADLOCK` if `options.wait` is set
/// in poll mode or in a callback of `client`. `options.on_error` receives any later error.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_watch_data(
    client: *mut pinfold_client_t,
    path: CText,
    callback: pinfold_data_fn,
    user_data: *mut c_void,
    options: CWatchOptions,
    watch: Option<&mut MaybeUninit<u64>>,
) -> pinfold_status_t {
    guard(|| start(client, path, StateCallback::Data(callback), user_data, options, watch))
}

/// Calls `callback` with the names of the children of `path`, and again after every change. The
/// watch reads no child's data, and otherwise behaves like `pinfold_watch_data`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_watch_children(
    client: *mut pinfold_client_t,
    path: CText,
    callback: pinfold_children_fn,
    user_data: *mut c_void,
    options: CWatchOptions,
    watch: Option<&mut MaybeUninit<u64>>,
) -> pinfold_status_t {
    guard(|| start(client, path, StateCallback::Children(callback), user_data, options, watch))
}

/// Calls `callback` with the owners of the items of the partitioner at `path`, and again after
/// every change. The watch creates nothing, so there are no owners while the partitioner does not
/// exist. It otherwise behaves like `pinfold_watch_data`.
///
/// The list is a hint. An owner appears before its work has started, and stays for a session
/// timeout after a crash. It must therefore check `pinfold_client_holds` before it answers a
/// request.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_watch_owners(
    client: *mut pinfold_client_t,
    path: CText,
    callback: pinfold_owners_fn,
    user_data: *mut c_void,
    options: CWatchOptions,
    watch: Option<&mut MaybeUninit<u64>>,
) -> pinfold_status_t {
    guard(|| start(client, path, StateCallback::Owners(callback), user_data, options, watch))
}

fn start(
    client: *mut pinfold_client_t,
    path: CText,
    callback: StateCallback,
    user_data: *mut c_void,
    options: CWatchOptions,
    watch: Option<&mut MaybeUninit<u64>>,
) -> Result<(), Failure> {
    let target = watch.map(|watch| watch.write(0));
    let options = options.read()?;
    let user_data = UserData::new(user_data, options.destroy);
    let name = match callback {
        StateCallback::Data(_) => "cache_watch_data",
        StateCallback::Children(_) => "cache_watch_children",
        StateCallback::Owners(_) => "cache_watch_owners",
    };
    let client = registry::get::<Client>(client)?;
    if options.wait != 0 && !client.can_await_callbacks() {
        let text = "cannot wait for the first callback in poll mode, or in a callback of the same \
                    client; leave options.wait at 0";
        return Err(Failure::new(WOULD_DEADLOCK, text));
    }
    let op = Op::recipe(name, vec![path.required("path")?.into()])?;
    let listener = Listener::of_states(callback, options.on_error, user_data);
    let watch = client.register(None, Armed::Recipe(listener))?;
    client.call_as(watch, op, timeout(options.timeout_ms).filter(|limit| !limit.is_zero()))?;
    if let Some(target) = target {
        *target = watch;
    }
    let (first_call, opener) = Latch::new();
    client.request_state(watch, Some(opener));
    if options.wait != 0 {
        first_call.wait(Duration::MAX);
    }
    Ok(())
}

/// Stops a watch from `pinfold_watch_data`, `pinfold_watch_children` or `pinfold_watch_owners`,
/// without contacting a server. No further state is delivered. The watch's own callback may call
/// this function. Any other thread waits as described under "Removal" at the top of this header.
///
/// Errors: `PINFOLD_ERR_INVALID_HANDLE` if the watch has already ended.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_watch_close(
    client: *mut pinfold_client_t,
    watch: u64,
) -> pinfold_status_t {
    call(client, -1, None, Armed::Ending(watch), |_| {
        Ok(Op::recipe("cache_unwatch", vec![watch.into()])?)
    })
}

//! Functions that open, inspect, poll and close a client.

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::sync::Arc;

use pinfold_glue as glue;
use pinfold_system::internal::BlockedSignals;

use crate::argconv::{CClientOptions, CClientOptionsOut};
use crate::callbacks::StateListener;
use crate::dispatch::{Client, flush_batches};
use crate::failure::{Failure, catch_panic, guard};
use crate::generated::options::pinfold_client_options_t;
use crate::kinds::{CALLBACKS_POLL, CALLBACKS_THREAD, pinfold_client_t, pinfold_status_t};
use crate::registry;

/// Initializes `options` with the default values. Pass `sizeof(pinfold_client_options_t)` as
/// `size`, so that the library knows which fields the caller's header has.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `options` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_options_init(
    options: CClientOptionsOut,
    size: usize,
) -> pinfold_status_t {
    guard(|| options.fill(size))
}

/// Creates a client and stores its handle in `*client`, without waiting for a connection. The
/// caller must free the handle with `pinfold_client_free`.
///
/// The client connects in the background and reports its progress to the state callback. Operations
/// may be submitted immediately, and are queued until the client has connected.
///
/// On failure, `*client` is set to NULL and `on_state_user_data` is destroyed.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` or `PINFOLD_ERR_BAD_ARGUMENTS` if the options are
/// invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_open(
    options: CClientOptions,
    client: Option<&mut MaybeUninit<*mut pinfold_client_t>>,
) -> pinfold_status_t {
    guard(|| open(options, client, false))
}

/// Creates a client like `pinfold_client_open`, then blocks until the session is established or
/// `connect_timeout_ms` elapses. The caller must free the handle with `pinfold_client_free`.
///
/// On failure, `*client` is set to NULL and there is nothing to free. In poll mode, a client that
/// has connected runs no callbacks until the first call to `pinfold_client_poll`.
///
/// Errors: `PINFOLD_ERR_NOT_CONNECTED` if the timeout elapses, `PINFOLD_ERR_AUTH_FAILED` if the
/// server rejects the credentials, and any error of `pinfold_client_open`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_connect(
    options: CClientOptions,
    client: Option<&mut MaybeUninit<*mut pinfold_client_t>>,
) -> pinfold_status_t {
    guard(|| open(options, client, true))
}

fn open(
    options: CClientOptions,
    target: Option<&mut MaybeUninit<*mut pinfold_client_t>>,
    should_wait: bool,
) -> Result<(), Failure> {
    let target = target.map(|target| target.write(std::ptr::null_mut()));
    let raw = options.read()?;
    // Take ownership of `on_state_user_data` first, so that it is destroyed on every error path.
    let on_state =
        Arc::new(StateListener::new(raw.on_state, raw.on_state_user_data, raw.on_state_destroy));
    let target = target.ok_or_else(|| Failure::argument("client is NULL".into()))?;
    let is_polled = match raw.callbacks {
        CALLBACKS_THREAD => false,
        CALLBACKS_POLL => true,
        other => {
            return Err(Failure::argument(format!(
                "options.callbacks is {other}, but must be PINFOLD_CALLBACKS_THREAD or \
                 PINFOLD_CALLBACKS_POLL"
            )));
        }
    };
    let blocked = BlockedSignals::block();
    let glue = glue::Client::open(complete_options(raw)?)?;
    let handle = Client::start(glue.clone(), is_polled, on_state)?;
    drop(blocked);
    if should_wait && let Err(error) = wait_connected(&glue) {
        if let Some(client) = registry::remove::<Client>(handle)? {
            client.free();
        }
        return Err(error);
    }
    *target = handle;
    Ok(())
}

/// Copies the options, and completes them from the environment if they ask for that.
fn complete_options(mut raw: pinfold_client_options_t) -> Result<glue::Options, Failure> {
    if raw.from_env == 0 {
        return raw.to_glue();
    }
    if raw.hosts.is_null() {
        raw.hosts = c"".as_ptr();
    }
    Ok(raw.to_glue()?.with_process_environment()?)
}

fn wait_connected(client: &glue::Client) -> Result<(), Failure> {
    flush_batches();
    Ok(client.wait_connected()?)
}

/// Starts closing the client and returns immediately. The session's ephemeral znodes are deleted,
/// running recipes end, and every pending operation completes. No callbacks run after that.
///
/// The work of `pinfold_election_run` or `pinfold_partitioner_run` keeps its hold until it returns.
/// If that takes over a second, the session ends later, with the work or after its timeout.
///
/// Each task that the application has received and not settled uses up an attempt. To return such
/// tasks without using one, call `pinfold_worker_stop` or `pinfold_claim_release` first.
///
/// This function is idempotent and may be called from a callback. The handle stays valid until it
/// is passed to `pinfold_client_free`, but further operations fail with `PINFOLD_ERR_CLOSED`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_close(client: *mut pinfold_client_t) -> pinfold_status_t {
    guard(|| {
        registry::get::<Client>(client)?.glue.close();
        Ok(())
    })
}

/// Closes the client and frees its handle, which becomes invalid immediately. Does nothing if
/// `client` is NULL.
///
/// This function blocks until the last callback has returned and every `user_data` has been
/// destroyed. In thread mode, the remaining callbacks run on the client's callback thread. In poll
/// mode, they run inside this call. When called from a callback, this function does not wait, and
/// the cleanup may finish after that callback returns.
///
/// Errors: `PINFOLD_ERR_INVALID_HANDLE` if the handle has already been freed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_free(client: *mut pinfold_client_t) -> pinfold_status_t {
    guard(|| {
        if let Some(client) = registry::remove::<Client>(client)? {
            client.free();
        }
        Ok(())
    })
}

/// Creates a client with a new session and stores its handle in `*renewed`, without blocking. Use
/// this function to continue after a session has expired.
///
/// The new client has the same options, callback mode and state callback as `client`. The old
/// client is not affected, and the caller must free both clients. Their shared `on_state_user_data`
/// is destroyed after both have been closed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_renew(
    client: *mut pinfold_client_t,
    renewed: Option<&mut MaybeUninit<*mut pinfold_client_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = renewed.ok_or_else(|| Failure::argument("renewed is NULL".into()))?;
        target.write(std::ptr::null_mut());
        let _blocked = BlockedSignals::block();
        target.write(registry::get::<Client>(client)?.renew()?);
        Ok(())
    })
}

/// Blocks until the session is established or `connect_timeout_ms` elapses.
///
/// Errors: `PINFOLD_ERR_NOT_CONNECTED` if the timeout elapses. `PINFOLD_ERR_AUTH_FAILED`,
/// `PINFOLD_ERR_SESSION_EXPIRED` or `PINFOLD_ERR_CLOSED` if the session has ended.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_wait_connected(client: *mut pinfold_client_t) -> pinfold_status_t {
    guard(|| wait_connected(&registry::get::<Client>(client)?.glue))
}

/// Returns the current state of the session as a `PINFOLD_SESSION_STATE_*` value, or a negative
/// error status if the handle is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_state(client: *mut pinfold_client_t) -> i32 {
    let mut state = 0;
    let status = guard(|| {
        state = registry::get::<Client>(client)?.glue.state() as i32;
        Ok(())
    });
    if status == 0 { state } else { status }
}

/// Returns the session ID, or 0 if the client has not connected yet or the handle is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_session_id(client: *mut pinfold_client_t) -> i64 {
    catch_panic(|| Ok(registry::get::<Client>(client)?.glue.session_id())).unwrap_or(0)
}

/// Returns the session timeout that the server granted, in milliseconds. Returns the requested
/// timeout if the client has not connected yet, and 0 if the handle is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_session_timeout_ms(client: *mut pinfold_client_t) -> u32 {
    catch_panic(|| Ok(registry::get::<Client>(client)?.glue.session_timeout_ms())).unwrap_or(0)
}

/// Stores a file descriptor in `*fd` that is readable while the client has pending callbacks. This
/// function is only available in poll mode.
///
/// The client owns the descriptor, which stays valid until the client is freed. The caller may pass
/// it to `poll` or `select`, but must not read from it, write to it or close it.
///
/// The descriptor also works with an edge-triggered loop, such as `epoll` with `EPOLLET`. It is
/// signalled again whenever `pinfold_client_poll` leaves callbacks pending, so one call for each
/// notification is enough.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if the client is in thread mode.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_fd(
    client: *mut pinfold_client_t,
    fd: Option<&mut MaybeUninit<c_int>>,
) -> pinfold_status_t {
    guard(|| {
        let target = fd.ok_or_else(|| Failure::argument("fd is NULL".into()))?;
        target.write(-1);
        let client = registry::get::<Client>(client)?;
        client.require_poll_mode()?;
        target.write(client.glue.fd()?);
        Ok(())
    })
}

/// Runs up to `max` pending callbacks on the calling thread, in session order, without waiting for
/// new ones. If `max` is 0, there is no limit. Unless `count` is NULL, `*count` receives the number
/// of replies and events that were processed. This function is only available in poll mode.
///
/// A callback that assigns a task to a worker runs in a call of its own, so other callbacks can be
/// left pending. The descriptor from `pinfold_client_fd` stays readable in that case. If several
/// threads poll the same client, one runs callbacks while the others block.
///
/// A worker only starts tasks while its client is being polled. If the application does not respond
/// to the descriptor within 3 seconds, the worker returns the tasks that it has not delivered.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if the client is in thread mode,
/// `PINFOLD_ERR_WOULD_DEADLOCK` if called from a callback of the same client, and
/// `PINFOLD_ERR_INVALID_CALLBACK` if a callback failed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_client_poll(
    client: *mut pinfold_client_t,
    max: usize,
    count: Option<&mut MaybeUninit<usize>>,
) -> pinfold_status_t {
    guard(|| {
        let client = registry::get::<Client>(client)?;
        let delivered = client.poll(if max == 0 { usize::MAX } else { max })?;
        if let Some(count) = count {
            count.write(delivered.count);
        }
        delivered.failure.map_or(Ok(()), Err)
    })
}

//! Functions that create an App, define its tasks, run its worker and submit its jobs.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::SigSet;
use pinfold_glue::Options;
use pinfold_glue::app::{self as glue, Handlers, Output, TaskOptions};
use pinfold_system::internal::{BlockedSignals, lock};
use serde_json::Value;

use crate::argconv::{
    CAppOptions, CAppOptionsOut, CSubmitOptions, CText, CTexts, UserData, clear, texts,
};
use crate::attempt::{self, Handler};
use crate::callbacks::StateListener;
use crate::dispatch::{Client, block_on, flush_batches, timeout};
use crate::failure::{Failure, INVALID_STATE, WOULD_DEADLOCK, guard};
use crate::generated::options::pinfold_client_options_t;
use crate::job_handle::Job;
use crate::json::{Json, kind};
use crate::kinds::{
    CALLBACKS_THREAD, pinfold_app_t, pinfold_client_t, pinfold_handler_fn, pinfold_job_t,
    pinfold_json_t, pinfold_status_t,
};
use crate::latch::{Latch, Opener};
use crate::registry::{self, HandleType};

thread_local! {
    /// The App for which this thread is inside `pinfold_app_work`, or NULL. The thread can still
    /// call the library from an exit handler, if a signal handler has called `exit`.
    static WORKING_APP: Cell<*mut pinfold_app_t> = const { Cell::new(std::ptr::null_mut()) };
}

/// The state behind a `pinfold_app_t` handle.
pub(crate) struct App {
    glue: glue::App,
    catches_signals: bool,
    state: Mutex<WorkerState>,
    should_stop: AtomicBool,
    /// Opens when the App has been freed, and its worker is not running.
    idle: Arc<Latch>,
}

struct WorkerState {
    handlers: BTreeMap<String, Arc<Handler>>,
    is_working: bool,
    /// Keeps [`App::idle`] closed. A running worker holds a clone. It is `None` once the App has
    /// been freed.
    in_use: Option<Arc<Opener>>,
}

impl HandleType for App {
    type Opaque = pinfold_app_t;
    const NAME: &'static str = "app";
}

fn client_options(mut raw: pinfold_client_options_t) -> Result<Options, Failure> {
    drop(StateListener::new(raw.on_state, raw.on_state_user_data, raw.on_state_destroy));
    if raw.on_state.is_some() || raw.callbacks != CALLBACKS_THREAD || raw.host_silence_ms != 0 {
        let text = "an App has no callbacks, so options.client must not set callbacks, on_state \
                    or host_silence_ms";
        return Err(Failure::argument(text.into()));
    }
    if raw.hosts.is_null() {
        raw.hosts = c"".as_ptr();
    }
    raw.to_glue()
}

/// Creates an App for the queue under `root`, and stores its handle in `*app`. The caller must free
/// it with `pinfold_app_free`. On failure, `*app` is set to NULL.
///
/// If `options` is NULL, the servers are those in `PINFOLD_HOSTS`, or `127.0.0.1:2181`, and the
/// credentials come from `PINFOLD_AUTH`, `PINFOLD_TLS_*` and `PINFOLD_SASL_*`. The App connects on
/// first use, and continues in a new session if its session expires.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `root`, an option or a variable is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_new(
    root: CText,
    options: CAppOptions,
    app: Option<&mut MaybeUninit<*mut pinfold_app_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = clear(app, "app");
        let (raw, client) = options.read()?;
        let client = client.map(client_options).transpose()?.unwrap_or_default();
        let target = target?;
        let mut builder = glue::App::builder(root.required("root")?);
        if raw.reserved != 0 {
            let text = format!("options.reserved is {}, but must be 0", raw.reserved);
            return Err(Failure::argument(text));
        }
        if raw.keep_results_ms != 0 {
            builder = builder.keep_results(timeout(raw.keep_results_ms));
        }
        if raw.grace_ms != 0 {
            builder = builder.grace(timeout(raw.grace_ms).unwrap_or(Duration::MAX));
        }
        let glue = builder
            .client_settings(client.into_app_settings())
            .keep_failed(timeout(raw.keep_failed_ms).filter(|period| !period.is_zero()))
            .max_results(raw.max_results)
            .abilities(texts(raw.abilities).copied(raw.ability_count, "options.abilities")?)
            .build()?;
        // The runtime's threads inherit the signal mask of the thread that first uses it.
        let blocked = BlockedSignals::block();
        block_on(None, async { Ok(()) })?;
        drop(blocked);
        let (idle, opener) = Latch::new();
        let in_use = Some(Arc::new(opener));
        let state =
            Mutex::new(WorkerState { handlers: BTreeMap::new(), is_working: false, in_use });
        let catches_signals = raw.leave_signals == 0;
        let should_stop = AtomicBool::new(false);
        *target =
            registry::insert(Arc::new(App { glue, catches_signals, state, should_stop, idle }));
        Ok(())
    })
}

/// Initializes `options` with the default values. Pass `sizeof(pinfold_app_options_t)` as `size`,
/// so that the library knows which fields the caller's header has.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `options` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_options_init(
    options: CAppOptionsOut,
    size: usize,
) -> pinfold_status_t {
    guard(|| options.fill(size))
}

/// Defines the task `name`, whose jobs `handler` runs. `user_data` is the handler's first argument,
/// and must stay valid until `pinfold_app_free` has returned.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `handler` is NULL, or if `name` is taken or does not
/// have 1 to 255 bytes. `PINFOLD_ERR_INVALID_STATE` while `pinfold_app_work` is running.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_task(
    app: *mut pinfold_app_t,
    name: CText,
    handler: pinfold_handler_fn,
    user_data: *mut c_void,
) -> pinfold_status_t {
    guard(|| {
        let app = registry::get::<App>(app)?;
        let name = name.required("name")?;
        let function = handler.ok_or_else(|| Failure::argument("handler is NULL".into()))?;
        TaskOptions::new().name(&name).validate()?;
        let mut state = lock(&app.state);
        if state.is_working {
            let text = format!("cannot define the task {name:?} while the App's worker is running");
            return Err(Failure::new(INVALID_STATE, &text));
        }
        if state.handlers.contains_key(&name) {
            return Err(Failure::argument(format!("the task {name:?} is already defined")));
        }
        let user_data = UserData::new(user_data, None);
        state.handlers.insert(name.clone(), Arc::new(Handler { name, function, user_data }));
        Ok(())
    })
}

/// Runs the App's jobs on up to `threads` threads, and blocks until the process receives SIGTERM or
/// SIGINT, or until `pinfold_app_stop` is called. The signals get their previous actions back.
///
/// The worker has a session and a master candidate of its own, and waits for as long as no server
/// responds. When it stops, running handlers may continue for `grace_ms` or until a second signal.
/// They are then cancelled, and each unfinished job returns to the queue without using an attempt
/// once its handler has returned. This call returns after all handlers have, however long that
/// takes, and after their threads have exited. Handlers run with the signal mask of the calling
/// thread.
///
/// If `pinfold work --exec` has started the program, the jobs come from that supervisor instead,
/// and the call returns when the supervisor stops the process. The supervisor then handles the
/// signals, and its `--concurrency` replaces `threads`, unless `threads` is 1.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if the App has no task or `threads` is not between 1 and
/// 10,000. `PINFOLD_ERR_INVALID_STATE` if the App's worker is already running. Any error with which
/// the servers reject the worker, such as `PINFOLD_ERR_NO_AUTH`.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_work(app: *mut pinfold_app_t, threads: u32) -> pinfold_status_t {
    let outer = WORKING_APP.replace(app);
    let status = guard(|| {
        let signal_mask = SigSet::thread_get_mask().unwrap_or_else(|_| SigSet::empty());
        let app = registry::get::<App>(app)?;
        let mut state = lock(&app.state);
        let Some(_in_use) = state.in_use.clone().filter(|_| !state.is_working) else {
            return Err(Failure::new(INVALID_STATE, "the App's worker is already running"));
        };
        state.is_working = true;
        let add = |handlers: Handlers, handler: &Arc<Handler>| {
            let handler = handler.clone();
            handlers.blocking_by_name(handler.name.clone(), move |attempt, arguments| {
                handler.run(attempt, arguments, &signal_mask)
            })
        };
        let handlers = state.handlers.values().fold(Handlers::new(), add);
        drop(state);
        flush_batches();
        let watched = app.clone();
        let should_stop = move || watched.should_stop.load(Ordering::Relaxed);
        let outcome =
            glue::work(app.glue.clone(), handlers, threads, app.catches_signals, should_stop);
        let mut state = lock(&app.state);
        state.is_working = false;
        app.should_stop.store(false, Ordering::Relaxed);
        Ok(outcome?)
    });
    WORKING_APP.set(outer);
    status
}

/// Asks `pinfold_app_work` to stop, and returns immediately. If it is not running, its next call
/// returns at once. Any thread or handler may call this function, but a signal handler must not.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_stop(app: *mut pinfold_app_t) -> pinfold_status_t {
    guard(|| {
        registry::get::<App>(app)?.should_stop.store(true, Ordering::Relaxed);
        Ok(())
    })
}

/// Lets the App's worker take the jobs that need `ability`, for as long as a hold lasts. Blocks
/// until the hold has ended and every handler that needs the ability has returned. Another thread
/// runs `pinfold_app_work`, which may start after this call.
///
/// - `client`, `hold`: The hold and its client, such as the `client` and `recipe` of a
///   `pinfold_term_t`.
///
/// No handler starts after the hold has ended. If a run ends the hold for a move or a stop, running
/// handlers may continue for the App's `grace_ms`, and can still use `pinfold_hold_write`. They are
/// then cancelled. If the hold is lost or released, they are cancelled at once. Their jobs return
/// to the queue without using an attempt, but a job with only one attempt fails.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `ability` is empty or reserved, if the worker already
/// has it, or if it does not fit into the worker's registration. `PINFOLD_ERR_INVALID_STATE` under
/// `pinfold work --exec`, and if the worker has stopped or stops more than a second before the hold
/// ends. The error of `pinfold_app_work` if the worker fails. The end of the hold is no error.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_provide(
    app: *mut pinfold_app_t,
    ability: CText,
    client: *mut pinfold_client_t,
    hold: u64,
) -> pinfold_status_t {
    guard(|| {
        let app = registry::get::<App>(app)?.glue.clone();
        let ability = ability.required("ability")?;
        let hold = registry::get::<Client>(client)?.glue.provided_hold(hold)?;
        block_on(None, async move { app.provide_during(&ability, hold).await })
    })
}

/// Submits a job of the task `name`, and blocks until the servers have stored it. A lost reply
/// never causes a duplicate. The task may be defined in any language.
///
/// - `args`: A JSON array of arguments, or NULL for none. If it contains outputs, the job waits for
///   their jobs. See `pinfold_json_set_output`.
/// - `options`: The job's options, or NULL for the defaults. `key` only applies among the jobs of
///   this task, and `name` must be NULL.
/// - `timeout_ms`: The time limit for the call, in milliseconds. A negative value means no limit.
/// - `job`: Receives the job, which the caller must free with `pinfold_job_free`, or NULL after a
///   failure. May be NULL.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `args` is not an array or is too large, if an output
/// belongs to another queue, or if an option is invalid. `PINFOLD_ERR_QUEUE_FULL`. After
/// `PINFOLD_ERR_TIMEOUT` or a lost connection, `pinfold_last_outcome` shows whether the job may
/// exist.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_submit(
    app: *mut pinfold_app_t,
    name: CText,
    args: *const pinfold_json_t,
    options: CSubmitOptions,
    timeout_ms: i64,
    job: Option<&mut MaybeUninit<*mut pinfold_job_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = job.map(|job| job.write(std::ptr::null_mut()));
        let app = registry::get::<App>(app)?.glue.clone();
        let name = name.required("name")?;
        let args = arguments(args)?;
        let options = glue::task_options(options.arguments()?)?;
        let submit = async move { app.submit_by_name(&name, args, options).await };
        let job = block_on(timeout(timeout_ms), submit)?;
        if let Some(target) = target {
            *target = Job::new_handle(job);
        }
        Ok(())
    })
}

/// Submits one job of the task `name` for each array of arguments in the JSON array `calls`, in
/// batches. All calls are checked before anything is sent.
///
/// - `keys`: An idempotency key for each call, or NULL. With keys, the call is safe to repeat.
/// - `count`: The number of elements in `calls` and in `keys`.
/// - `options`, `timeout_ms`: As for `pinfold_app_submit`. `options.key` must be NULL.
/// - `ids`: Receives a JSON array with the ID of each job, which the caller must free with
///   `pinfold_json_free`, or NULL after a failure. `pinfold_app_job` accepts the IDs. May be NULL.
///
/// Errors: Those of `pinfold_app_submit`, and `PINFOLD_ERR_INVALID_ARGUMENT` if different calls
/// have the same key. If `pinfold_last_outcome` is "maybe applied", some of the jobs may exist.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_submit_many(
    app: *mut pinfold_app_t,
    name: CText,
    calls: *const pinfold_json_t,
    keys: CTexts,
    count: usize,
    options: CSubmitOptions,
    timeout_ms: i64,
    ids: Option<&mut MaybeUninit<*mut pinfold_json_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = ids.map(|ids| ids.write(std::ptr::null_mut()));
        let app = registry::get::<App>(app)?.glue.clone();
        let name = name.required("name")?;
        let calls = registry::get::<Json>(calls)?.to_outputs().filter(|calls| calls.len() == count);
        let calls = calls.ok_or_else(|| {
            Failure::argument(format!("calls must be an array of {count} arrays of arguments"))
        })?;
        if !options.read()?.key.is_null() {
            return Err(Failure::argument("options.key must be NULL; pass keys instead".into()));
        }
        let mut keys = keys.optional(count, "keys")?.into_iter().flatten();
        let options = glue::task_options(options.arguments()?)?;
        let with_key =
            |call| (call, keys.next().into_iter().fold(options.clone(), TaskOptions::key));
        let calls = calls.into_iter().map(with_key).collect();
        let submit = async move { app.submit_many_by_name(&name, calls).await };
        let jobs = block_on(timeout(timeout_ms), submit)?;
        if let Some(target) = target {
            *target = Json::new_handle(jobs.iter().map(|job| job.id().as_str()).collect());
        }
        Ok(())
    })
}

fn arguments(args: *const pinfold_json_t) -> Result<Output<Value>, Failure> {
    if args.is_null() {
        return Ok(Value::Array(Vec::new()).into());
    }
    let args = registry::get::<Json>(args)?;
    match args.inspect(|value| (!value.is_array()).then(|| kind(value).description)) {
        Some(found) => Err(Failure::argument(format!("args is {found}, but must be an array"))),
        None => Ok(args.to_output()),
    }
}

/// Stores a handle to the job with this ID in `*job`, without checking that the job exists. The
/// caller must free it with `pinfold_job_free`. On failure, `*job` is set to NULL.
///
/// IDs can be guessed, so check who owns a job before you show or cancel it for a user.
///
/// Errors: `PINFOLD_ERR_INVALID_ARGUMENT` if `id` is malformed.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_job(
    app: *mut pinfold_app_t,
    id: CText,
    job: Option<&mut MaybeUninit<*mut pinfold_job_t>>,
) -> pinfold_status_t {
    guard(|| {
        let target = clear(job, "job")?;
        *target = Job::new_handle(registry::get::<App>(app)?.glue.any_job(&id.required("id")?)?);
        Ok(())
    })
}

/// Stops the App's worker, blocks until every handler has returned, and closes the App's session.
/// The handle then becomes invalid. Does nothing if `app` is NULL.
///
/// The App's jobs must still be freed, but calls that need a server then fail with
/// `PINFOLD_ERR_CLOSED`.
///
/// Errors: `PINFOLD_ERR_WOULD_DEADLOCK` if a handler of the App calls this function, or an exit
/// handler on the thread that is inside `pinfold_app_work`. The App is then unchanged.
#[unsafe(no_mangle)]
pub extern "C" fn pinfold_app_free(app: *mut pinfold_app_t) -> pinfold_status_t {
    guard(|| {
        if app.is_null() {
            return Ok(());
        }
        let handle = app;
        let app = registry::get::<App>(app)?;
        if WORKING_APP.get() == handle {
            let text = "cannot free the App on the thread that is inside pinfold_app_work";
            return Err(Failure::new(WOULD_DEADLOCK, text));
        }
        let mut state = lock(&app.state);
        if state.handlers.values().any(|handler| attempt::is_running(handler)) {
            let text = "a handler cannot free its own App; call pinfold_app_stop instead";
            return Err(Failure::new(WOULD_DEADLOCK, text));
        }
        state.in_use = None;
        app.should_stop.store(true, Ordering::Relaxed);
        drop(state);
        flush_batches();
        // The handlers may still use the handle, for example to submit a job.
        app.idle.wait(Duration::MAX);
        registry::remove::<App>(handle)?;
        block_on(None, async move {
            app.glue.close().await;
            Ok(())
        })
    })
}

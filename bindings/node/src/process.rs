//! The signals and the standard streams of a worker's process.

use napi_derive::napi;
use pinfold_system::internal::{self as system, StopRequests};

/// Counts the requests to stop. See [`StopRequests`] for the methods.
#[napi]
pub struct NativeStopRequests {
    inner: StopRequests,
}

#[napi]
impl NativeStopRequests {
    /// Starts to count.
    #[napi(constructor)]
    pub fn start() -> Self {
        NativeStopRequests { inner: StopRequests::start() }
    }

    /// Makes each signal count when it arrives. The caller must already listen for both signals.
    #[napi]
    pub fn observe_host(&self) {
        StopRequests::observe_host();
    }

    /// Handles a signal, and returns the number of new requests.
    #[napi]
    pub fn on_signal(&mut self) -> u32 {
        self.inner.on_signal().try_into().unwrap_or(u32::MAX)
    }

    /// Returns the number of requests, including those that Node has not reported yet.
    #[napi]
    pub fn count(&self) -> u32 {
        self.inner.count().try_into().unwrap_or(u32::MAX)
    }

    /// Returns how long a copy can still arrive.
    #[napi]
    pub fn remaining_window_ms(&self) -> f64 {
        self.inner.remaining_window().as_secs_f64() * 1e3
    }
}

/// Redirects a closed standard output or error to `/dev/null`.
#[napi]
pub(crate) fn discard_output(descriptor: i32) {
    system::discard_output(descriptor);
}

/// Discards standard output or error in the background once it is closed.
#[napi]
pub(crate) fn watch_outputs() {
    system::watch_outputs();
}

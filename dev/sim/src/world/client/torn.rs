//! A connection that often pauses or fails in the middle of what the server has sent at once.
//!
//! The events of one multi arrive together otherwise, so no client would act on a part of them.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pinfold_client::simulation::Socket;
use tokio::time::{Instant, sleep_until};

use crate::Random;

/// The least number of bytes that is torn. It exceeds a single event or reply.
const MIN_TORN_BYTES: usize = 1_000;
/// The longest pause, which is well below a session timeout.
const MAX_PAUSE_MS: u64 = 80;

#[derive(Debug)]
pub(super) struct TornSocket {
    whole: Box<dyn Socket>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    random: Random,
    tear: Option<Tear>,
}

/// The second part of a read.
#[derive(Debug)]
struct Tear {
    until: Instant,
    /// The bytes that follow the pause, or `None` if the connection fails instead.
    rest: Option<Vec<u8>>,
}

impl TornSocket {
    pub(super) fn new(whole: Box<dyn Socket>, random: Random) -> TornSocket {
        TornSocket { whole, state: Mutex::new(State { random, tear: None }) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Socket for TornSocket {
    fn ready(
        &self,
        for_writing: bool,
    ) -> Pin<Box<dyn Future<Output = io::Result<bool>> + Send + '_>> {
        let Some(until) = self.state().tear.as_ref().map(|tear| tear.until) else {
            return self.whole.ready(for_writing);
        };
        Box::pin(async move {
            sleep_until(until).await;
            Ok(true)
        })
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let State { random, tear } = &mut *self.state();
        if let Some(Tear { until, rest }) = tear {
            if Instant::now() < *until {
                return Err(ErrorKind::WouldBlock.into());
            }
            let rest = rest.as_mut().ok_or(ErrorKind::ConnectionReset)?;
            let length = rest.len().min(buffer.len());
            buffer[..length].copy_from_slice(&rest[..length]);
            rest.drain(..length);
            if rest.is_empty() {
                *tear = None;
            }
            return Ok(length);
        }

        let length = self.whole.try_read(buffer)?;
        if length < MIN_TORN_BYTES || !random.one_in(8) {
            return Ok(length);
        }
        let first = 1 + random.below(length as u64 - 1) as usize;
        let until = Instant::now() + Duration::from_millis(random.below(MAX_PAUSE_MS));
        let rest = (!random.one_in(4)).then(|| buffer[first..length].to_vec());
        *tear = Some(Tear { until, rest });
        Ok(first)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.whole.try_write(bytes)
    }
}

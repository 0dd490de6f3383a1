//! The in-process server, available when the `embedded` feature is enabled.

use std::sync::Mutex;
use std::time::Duration;

use pinfold_server::ServerError;
use pinfold_server::embedded::{self, Link};
use pinfold_system::internal::{ignore_poison, lock};

use super::ServerOptions;
use crate::api::{Control, SERVER_OPERATIONS};
use crate::error::code;
use crate::fork::Owner;
use crate::invocation::Invocation;
use crate::runtime::{on_live_thread, signal_pipe};
use crate::{Argument, Error, log};

/// A running embedded server. The server stops when this value is dropped.
pub struct Server {
    address: String,
    owner: Owner,
    running: Mutex<Option<embedded::Server>>,
}

impl Server {
    /// Starts a server, blocking until it has recovered its data and is ready for clients.
    ///
    /// # Errors
    ///
    /// Returns `SERVER` if the address is in use, or if the data directory is unusable or corrupt.
    /// The message gives the cause.
    pub fn start(options: ServerOptions) -> Result<Server, Error> {
        let mut builder = embedded::Server::builder().tick_time_ms(options.tick_time_ms);
        if let Some(listen) = &options.listen {
            builder = builder.listen(listen);
        }
        if let Some(data_dir) = &options.data_dir {
            builder = builder.data_dir(data_dir);
        }
        for (name, value) in &options.properties {
            builder = builder.property(name, value).map_err(server_error)?;
        }
        log::install_subscriber();
        signal_pipe::prepare().map_err(|error| {
            Error::new(code::SERVER, format!("cannot start the server's runtime: {error}"))
        })?;
        let server = on_live_thread(|| builder.start().map_err(server_error))?;
        Ok(Server {
            address: server.address(),
            owner: Owner::this_process(),
            running: Mutex::new(Some(server)),
        })
    }

    /// Returns the `host:port` that the server listens on.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Injects a fault, such as a cut connection or an expired session, to test how clients react.
    /// This method blocks.
    ///
    /// `name` is one of the `server_operations` in the API table, which also defines the order of
    /// `arguments`.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the operation is unknown or an argument is invalid. Returns
    /// `SERVER` if the server is stopped or the operation fails, and `FORKED` in a forked child.
    pub fn call(&self, name: &str, arguments: Vec<Argument>) -> Result<(), Error> {
        self.owner.check()?;
        let operation = SERVER_OPERATIONS.iter().find(|operation| operation.name == name);
        let operation = operation
            .ok_or_else(|| Error::invalid_argument(format!("unknown server operation {name:?}")))?;
        let mut call = Invocation::new(operation, arguments)?;
        let mut running = lock(&self.running);
        let Some(server) = running.as_mut() else {
            return Err(Error::new(code::SERVER, "the server has been stopped; start a new one"));
        };
        let client = |call: &mut Invocation| {
            call.number("session_id").map(|session| (session != 0).then_some(session))
        };
        match operation.control {
            Control::ExpireSession => {
                server.expire_session(call.number("session_id")?).map_err(server_error)?;
            }
            Control::CutLink => server.set_link(client(&mut call)?, Link::Cut),
            Control::PauseLink => server.set_link(client(&mut call)?, Link::Paused),
            Control::DelayLink => {
                let delay = Duration::from_millis(call.milliseconds("delay_ms")?);
                server.set_link(client(&mut call)?, Link::Delayed(delay));
            }
            Control::RestoreLink => server.set_link(client(&mut call)?, Link::Open),
            Control::StepClock => server.step_clock(call.number("by_ms")?),
            Control::Crash => server.crash(),
            Control::Restart => on_live_thread(|| server.restart().map_err(server_error))?,
        }
        Ok(())
    }

    /// Stops the server, blocking until all acknowledged writes are on disk. This is idempotent.
    ///
    /// # Errors
    ///
    /// Returns `FORKED` in a forked child, which has none of the server's threads. Returns `SERVER`
    /// if the final write to disk fails.
    pub fn stop(&self) -> Result<(), Error> {
        self.owner.check()?;
        let running = lock(&self.running).take();
        match running {
            Some(server) => server.stop().map_err(server_error),
            None => Ok(()),
        }
    }
}

fn server_error(error: ServerError) -> Error {
    Error::new(code::SERVER, error.to_string())
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.owner.check().is_err() {
            // Leak the server in a forked child. Dropping it would join the parent's threads and
            // delete the parent's files.
            let slot = ignore_poison(self.running.get_mut());
            std::mem::forget(slot.take());
        }
    }
}

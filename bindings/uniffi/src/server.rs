//! The Kotlin wrapper for the embedded server.

use std::sync::Arc;

use pinfold_glue as glue;

use crate::{NativeException, Value, options, request};

/// A server that runs in this process. Starting and stopping it both block. The server also stops
/// when this object is destroyed.
#[derive(uniffi::Object)]
pub struct NativeServer(glue::Server);

#[uniffi::export]
impl NativeServer {
    #[uniffi::constructor]
    pub fn start(options: Vec<Value>) -> Result<Arc<NativeServer>, NativeException> {
        Ok(Arc::new(NativeServer(glue::Server::start(options::server_options(options)?)?)))
    }

    pub fn address(&self) -> String {
        self.0.address().to_owned()
    }

    /// Runs one of the `server_operations` from the API table.
    pub fn call(&self, operation: String, arguments: Vec<Value>) -> Result<(), NativeException> {
        let arguments = request::server_arguments(&operation, arguments)?;
        Ok(self.0.call(&operation, arguments)?)
    }

    pub fn stop(&self) -> Result<(), NativeException> {
        Ok(self.0.stop()?)
    }
}

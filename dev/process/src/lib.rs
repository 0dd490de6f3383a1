//! Starts and probes server processes.
//!
//! This crate links no part of the product, so that `cargo x` can use it without compiling the
//! server. Tests use it through `pinfold-testkit`.

pub mod environment;
mod ports;
mod server;

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::process::Command;
use std::time::Duration;

pub use ports::{free_port, reserve_port};
pub use server::{SUPER_DIGEST, ServerProcess};

/// Options for a JVM that exits before its optimising compiler would have paid for itself.
///
/// `TieredStopAtLevel` shrinks the code cache, so we restore its size for the Kotlin compiler.
pub const SHORT_LIVED_JVM: [&str; 3] =
    ["-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=240m", "-XX:+UseSerialGC"];

/// Returns a command that starts a JVM for a test. Benchmarks must not use it.
pub fn java() -> Command {
    let mut command = Command::new("java");
    command.args(SHORT_LIVED_JVM);
    command
}

/// Sends a four-letter word and returns the complete reply.
///
/// # Errors
/// Returns an error if the connection fails or the server is silent for `timeout`.
pub fn ask(address: &str, word: impl AsRef<[u8]>, timeout: Duration) -> io::Result<String> {
    let mut sockets = address.to_socket_addrs()?.map(|to| TcpStream::connect_timeout(&to, timeout));
    let refused = || io::Error::other(format!("cannot connect to {address}"));
    let mut socket = sockets.find_map(Result::ok).ok_or_else(refused)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.write_all(word.as_ref())?;
    let mut reply = Vec::new();
    match socket.read_to_end(&mut reply) {
        // A server that closes the connection without reading the word causes a reset.
        Err(error) if error.kind() != ErrorKind::ConnectionReset => Err(error),
        _ => Ok(String::from_utf8_lossy(&reply).into_owned()),
    }
}

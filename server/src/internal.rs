//! The exports that only Pinfold's own crates use. They can change with any release.

use std::io;
use std::net::TcpListener;
use std::path::Path;

use pinfold_replication::NodeId;
use pinfold_storage::OsFileSystem;

use crate::config::{self, Config};
use crate::environment::{bind_resolved, resolve};
use crate::error::ServerError;

/// Returns `config` with the client addresses of the server's own `server.N` line, as a running
/// server has them. Addresses that would keep the server from starting are not applied.
pub fn with_own_server_line(config: &Config) -> Config {
    let mut config = config.clone();
    if let Ok(id) = config.ensemble.own_id(&OsFileSystem, &config.data_dir) {
        let _ = config.apply_own_server_line(id);
    }
    config
}

/// Applies the addresses that the options and the `-D` flags of `pinfold serve` name. Call this
/// after all other settings have been applied.
///
/// # Errors
///
/// Returns [`ServerError::Setting`] if a flag's port is invalid.
pub fn apply_addresses(
    config: &mut Config,
    listen: Option<&str>,
    listen_secure: Option<&str>,
) -> Result<(), ServerError> {
    config.apply_addresses(listen, listen_secure)
}

/// Checks whether a protection that cannot be applied will keep server `id` from starting. Call
/// this before writing the server's `myid` file, because such a server must leave no file behind.
///
/// # Errors
///
/// Returns the error with which the server would refuse to start.
pub fn check_protections(config: &Config, id: NodeId) -> Result<(), ServerError> {
    config.reject_misspelt_protections()?;
    if !config.has_revocation_flag() {
        return Ok(());
    }
    let mut config = config.clone();
    config.apply_own_server_line(id)?;
    config.reject_revocation_flag()
}

/// Returns the text that the `myid` file in `data_dir` gives as the server ID.
///
/// # Errors
///
/// Returns an error if the file is missing or cannot be read.
pub fn read_myid(data_dir: &Path) -> io::Result<String> {
    config::read_myid(&OsFileSystem, data_dir)
}

/// Returns `true` if `data_dir` has a `myid` file, unless that file marks the ID as unset.
pub fn has_myid(data_dir: &Path) -> bool {
    let is_unset = read_myid(data_dir).is_ok_and(|line| line == config::UNSET_ID);
    data_dir.join(config::MYID).exists() && !is_unset
}

/// Listens on `host:port` as a server does, so that `0.0.0.0` includes IPv6. The listener does not
/// block.
///
/// # Errors
///
/// Returns an error if the address is invalid or cannot be bound.
pub fn bind(address: &str) -> io::Result<TcpListener> {
    bind_resolved(&resolve(address)?)
}

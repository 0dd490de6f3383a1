//! The exports that only Pinfold's own crates use. They can change with any release.

use pinfold_storage::OsFileSystem;

use crate::config::Config;

/// Returns `config` with the client addresses of the server's own `server.N` line, as a running
/// server has them. Addresses that would keep the server from starting are not applied.
pub fn with_own_server_line(config: &Config) -> Config {
    let mut config = config.clone();
    if let Ok(id) = config.ensemble.own_id(&OsFileSystem, &config.data_dir) {
        let _ = config.apply_own_server_line(id);
    }
    config
}

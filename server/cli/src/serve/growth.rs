//! Keeps new servers from bootstrapping an empty ensemble beside a standalone server.
//!
//! A rolling update starts the new servers before it restarts the old one. A standalone server does
//! not listen on its peer port, so the new ones would take it for a voter that has yet to start.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use pinfold_server::Config;
use pinfold_server::config::Member;
use pinfold_server::internal::with_own_server_line;
use pinfold_storage::{DataDir, OsFileSystem};

use super::liveness::server_status;

/// The longest time for which the search delays the first start of a server.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// Sets `pinfold.bootstrapNeedsAllVoters` if this server is new and a listed one runs standalone.
pub(super) fn wait_for_standalone_peer(config: &mut Config) {
    let is_new = DataDir::is_blank(&OsFileSystem, &config.data_dir);
    if !is_new || !config.ensemble.has_peers() || config.storage.bootstrap_needs_all_voters {
        return;
    }
    let own_address = with_own_server_line(config).listen;
    let (found_tx, found) = mpsc::channel();
    let deadline = Instant::now() + SEARCH_TIME;
    for member in config.ensemble.members().flat_map(Member::places) {
        let Some(port) = client_port(&member, &own_address) else { continue };
        let found_tx = found_tx.clone();
        // A name lookup has no time limit, so each server gets a thread that can be left behind.
        thread::spawn(move || {
            if server_status((&*member.host, port))
                .is_ok_and(|status| status.contains("Mode: standalone"))
            {
                let _ = found_tx.send(member.id);
            }
        });
    }
    drop(found_tx);
    if let Ok(id) = found.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        tracing::warn!(
            "server {id} runs standalone, so this server acts as if \
             pinfold.bootstrapNeedsAllVoters were set; restart server {id} with the new list of \
             servers"
        );
        config.storage.bootstrap_needs_all_voters = true;
    }
}

/// Returns the client port in the member's `server.N` line, or otherwise this server's own.
fn client_port(member: &Member, own_address: &str) -> Option<u16> {
    let address = member.client.as_deref().unwrap_or(own_address);
    address.rsplit_once(':')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pinfold_server::Server;

    use super::*;

    #[test]
    fn server_whose_log_directory_has_no_segment_is_new() {
        let standalone = Server::start().unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("log/lost+found")).unwrap();
        fs::write(dir.path().join("log/pinfold.lock"), "").unwrap();
        let data = dir.path().display();
        let address = standalone.address();
        let own = pinfold_testkit::free_port();
        let text = format!(
            "dataDir={data}\nserver.1=127.0.0.1:1:2;{address}\nserver.2=127.0.0.1:3:4;{own}\n"
        );
        let mut config = Config::parse(&text, "test").unwrap();
        // A search can time out on a busy machine.
        assert!((0..30).any(|_| {
            wait_for_standalone_peer(&mut config);
            config.storage.bootstrap_needs_all_voters
        }));
    }
}

//! The temporary server of `pinfold work --dev`.

use std::error::Error;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use pinfold_server::log_store::adopt;
use pinfold_server::{Server, ServerError};
use pinfold_state::{StateMachine, acl};
use pinfold_storage::{DataDir, OsFileSystem};
use tempfile::TempDir;

use crate::commands::Failure;
use crate::output::escape;

/// A server whose data is deleted when it stops.
pub(super) struct DevServer {
    server: Server,
    _data: TempDir,
}

impl DevServer {
    pub(super) fn address(&self) -> String {
        self.server.address()
    }

    pub(super) fn stop(self) -> Result<(), ServerError> {
        self.server.stop()
    }
}

/// Creates a data directory without znodes, whose zxids exceed those of every earlier run.
///
/// A server rejects a client that has seen a higher zxid than its own. A program that stays up
/// across a restart would therefore wait out its session before it opened a new one.
fn create_data_dir() -> Result<TempDir, Box<dyn Error>> {
    let data = tempfile::Builder::new()
        .prefix("pinfold-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let claim = DataDir::claim_to_restore(Arc::new(OsFileSystem), data.path(), None)?;
    adopt(claim, 1, &StateMachine::new())?;
    Ok(data)
}

/// Returns `USER:PASSWORD` for the console, or `None` if the system has no random numbers.
///
/// Any web page can send requests to a loopback port, so the password must be unguessable.
fn generate_login() -> Option<String> {
    let mut password = [0; 16];
    if let Err(error) = getrandom::fill(&mut password) {
        tracing::warn!(%error, "cannot generate a password; starting without the console");
        return None;
    }
    Some(format!("admin:{}", escape::hex(&password)))
}

/// Starts the server, with a console if there is a `login` for it. If the console's port cannot be
/// bound, the server logs a warning and runs without it.
fn start_server(address: &str, data: &Path, login: Option<&str>) -> Result<Server, ServerError> {
    let mut builder =
        Server::builder().listen(address).data_dir(data).property("pinfold.temporary", "true")?;
    if let Some(login) = login {
        builder = builder
            .property("admin.enableServer", "true")?
            .property("admin.serverAddress", "127.0.0.1")?
            .property("admin.serverPort", "0")?
            .property("DigestAuthenticationProvider.superDigest", &acl::digest_id(login))?;
    }
    builder.start()
}

/// Starts a server at `hosts`, which must be a single address.
pub(super) fn start(hosts: &str) -> Result<DevServer, Failure> {
    if hosts.contains([',', '/']) {
        return Err(Failure::System(format!(
            "--dev starts one server and cannot listen on {hosts:?}; set --hosts to one address \
             without a URL scheme or a chroot, such as 127.0.0.1:2181"
        )));
    }
    let has_port = hosts.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    let address = if has_port { hosts.to_owned() } else { format!("{hosts}:2181") };
    let data = create_data_dir().map_err(|error| Failure::System(format!("--dev: {error}")))?;
    let login = generate_login();
    let server = start_server(&address, data.path(), login.as_deref()).map_err(|error| {
        let remedy = match error {
            ServerError::Listen { .. } => {
                "; omit --dev to use a server that runs there, or choose another address with \
                 --hosts"
            }
            _ => "",
        };
        Failure::System(format!("--dev: {error}{remedy}"))
    })?;
    tracing::info!("serving on {}; the data is deleted when this command exits", server.address());
    if let Some(console) = server.admin_address()
        && let Some(login) = login
    {
        // A browser does not send the fragment to the server, or in a `Referer` header.
        tracing::info!("open the console at http://{console}/console#?login={login}");
    }
    Ok(DevServer { server, _data: data })
}

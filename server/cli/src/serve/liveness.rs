//! `pinfold serve --check-live`, which tests whether restarting the configured server would help.
//!
//! A restart does not restore a quorum or shorten a repair, so the check opens no session. It
//! therefore also needs no credentials.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use pinfold_server::Config;
use pinfold_server::internal::with_own_server_line;

/// The time limit for connecting, and for each read.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 16 << 10;

/// Returns an error that describes the problem if the server needs a restart.
pub(super) fn check(config: &Config) -> Result<(), String> {
    let config = &with_own_server_line(config);
    // `srvr` is always allowed. A TLS port may require a certificate, so it only has to close a
    // connection that sends nothing.
    let (address, request) = match (config.listen.as_str(), &config.tls.listen) {
        ("", Some(secure)) => (secure.as_str(), ""),
        (plain, _) => (plain, "srvr"),
    };
    let failure = |error| format!("the server does not respond on {address}: {error}");
    // A container's health check does not see the options of its server, such as --listen.
    let hosts = std::env::var("PINFOLD_HOSTS").unwrap_or_default();
    if address.is_empty() && hosts.is_empty() {
        // A member without a client port still votes, and a restart would not open one.
        let unreachable = "the settings name no client port, and the admin server does not respond";
        return ask_admin_server(config).unwrap_or_else(|| Err(unreachable.to_owned()));
    }
    let connection = connect(address).or_else(|error| connect(&hosts).map_err(|_| error));
    connection.and_then(|stream| check_client_port(stream, request)).map_err(failure)?;
    // A server can run without its admin server.
    ask_admin_server(config).unwrap_or(Ok(()))
}

/// Waits until the server closes the connection. A server that is at its connection limit does so
/// without a response, and is alive too.
fn check_client_port(mut stream: TcpStream, request: &str) -> io::Result<()> {
    let _ = stream.write_all(request.as_bytes());
    if request.is_empty() {
        let _ = stream.shutdown(Shutdown::Write);
    }
    match read_response(stream) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(io::ErrorKind::TimedOut.into())
        }
        _ => Ok(()),
    }
}

/// Returns the result of `/livez`, or `None` if the admin server cannot be reached.
fn ask_admin_server(config: &Config) -> Option<Result<(), String>> {
    let admin = &config.admin;
    if admin.enabled != Some(true) || admin.force_https {
        return None;
    }
    let mut stream = connect((admin.address.trim_matches(['[', ']']), admin.port)).ok()?;
    stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").ok()?;
    let response = read_response(stream).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let is_stalled = head.split(' ').nth(1) == Some("503");
    Some(if is_stalled { Err(body.trim_end().to_owned()) } else { Ok(()) })
}

/// Connects to a server. A wildcard address stands for this machine.
fn connect(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let mut result = Err(io::ErrorKind::AddrNotAvailable.into());
    for mut address in address.to_socket_addrs()? {
        match address {
            _ if !address.ip().is_unspecified() => {}
            SocketAddr::V4(_) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            SocketAddr::V6(_) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        }
        result = result.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    result
}

fn read_response(stream: TcpStream) -> io::Result<String> {
    let mut response = Vec::new();
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn stuck_pipeline_fails_the_check_although_the_client_port_responds() {
        let server = pinfold_server::Server::start().unwrap();
        let admin = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut config = Config { listen: server.address(), ..Config::default() };
        assert_eq!(check(&config), Ok(()));
        config.admin.enabled = Some(true);
        config.admin.port = admin.local_addr().unwrap().port();
        std::thread::spawn(move || {
            let (stream, _) = admin.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            (&stream).write_all(b"HTTP/1.0 503 Service Unavailable\r\n\r\nstuck\n").unwrap();
        });
        assert_eq!(check(&config), Err("stuck".to_owned()));
    }
}

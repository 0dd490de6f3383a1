//! Per-connection statistics for `cons` and `stat`.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

use crate::connection::{Connection, Connections};

/// Formats a socket address the way Java does.
pub(in crate::admin) fn address(peer: SocketAddr) -> String {
    match peer.ip().to_canonical() {
        IpAddr::V4(ip) => format!("/{ip}:{}", peer.port()),
        IpAddr::V6(ip) => {
            let parts: Vec<String> = ip.segments().iter().map(|part| format!("{part:x}")).collect();
            format!("/[{}]:{}", parts.join(":"), peer.port())
        }
    }
}

/// Formats the client list of `stat`, with one line per connection.
pub(super) fn clients(connections: &Connections) -> String {
    let mut text = String::from("Clients:\n");
    for connection in connections.all() {
        let _ = writeln!(text, "{})", brief(&connection));
    }
    text
}

/// Formats the output of `cons`, with one line of detailed statistics per connection.
pub(super) fn connections(connections: &Connections) -> String {
    let mut text = String::new();
    for connection in connections.all() {
        let _ = writeln!(text, "{}{})", brief(&connection), details(&connection));
    }
    text.push('\n');
    text
}

/// Returns the socket's state as ZooKeeper reports it, which is a Java NIO interest set. In this
/// bit mask, 1 means read and 4 means write.
pub(in crate::admin) fn interest_ops(connection: &Connection) -> u8 {
    match connection.session_id() {
        0 => 0,
        _ => 1 | u8::from(connection.has_output()) << 2,
    }
}

fn brief(connection: &Connection) -> String {
    let traffic = &connection.traffic;
    let interest = interest_ops(connection);
    format!(
        " {}[{interest}](queued={},recved={},sent={}",
        address(connection.peer),
        traffic.queued(),
        traffic.received.get(),
        traffic.sent.get(),
    )
}

fn details(connection: &Connection) -> String {
    let traffic = &connection.traffic;
    let session = connection.session_id();
    if session == 0 {
        return String::new();
    }
    let xid = match traffic.last_xid() {
        unknown if unknown < 0 => String::new(),
        xid => format!(",lcxid={xid:#x}"),
    };
    let latency = &traffic.latency;
    format!(
        ",sid={session:#x},lop={},est={},to={}{xid},lzxid={:#x},lresp={},llat={},minlat={},\
         avglat={},maxlat={}",
        traffic.last_operation(),
        traffic.established_ms,
        connection.timeout_ms(),
        traffic.last_zxid(),
        traffic.last_response_ms(),
        traffic.last_latency_ms(),
        latency.min(),
        latency.average() as u64,
        latency.max(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_formatted_as_in_java() {
        let formatted = |text: &str| address(text.parse().unwrap());
        assert_eq!(formatted("127.0.0.1:2181"), "/127.0.0.1:2181");
        assert_eq!(formatted("[::ffff:10.0.0.1]:1"), "/10.0.0.1:1");
        assert_eq!(formatted("[fe80::1]:80"), "/[fe80:0:0:0:0:0:0:1]:80");
    }
}

//! Support for IPv6 addresses that name an interface, such as `[fe80::1%eth0]:2181`.

use std::borrow::Cow;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// Replaces the interface name in `host:port` with the index of that interface, which is the only
/// form that the standard library parses. Any other address is returned unchanged.
///
/// # Errors
///
/// Returns an error if the machine has no such interface.
pub(crate) fn with_interface_index(address: &str) -> io::Result<Cow<'_, str>> {
    let scoped = address.split_once('%').filter(|(host, _)| host.starts_with('['));
    let Some((host, (name, port))) =
        scoped.and_then(|(host, rest)| Some((host, rest.split_once(']')?)))
    else {
        return Ok(Cow::Borrowed(address));
    };
    // `getaddrinfo` translates the name without a DNS query, but only in a link-local address.
    match (format!("fe80::1%{name}"), 0).to_socket_addrs().map(|mut found| found.next()) {
        Ok(Some(SocketAddr::V6(found))) => Ok(format!("{host}%{}]{port}", found.scope_id()).into()),
        _ => Err(io::Error::other(format!("this machine has no network interface named {name}"))),
    }
}

/// Resolves `host:port`. This blocks while a host name is looked up.
pub(crate) fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(with_interface_index(address)?.to_socket_addrs()?.collect())
}

/// Returns `host` without the interface of an IPv6 address. Certificates never contain one.
pub(crate) fn without_interface(host: &str) -> &str {
    host.split_once('%').map_or(host, |(address, _)| address)
}

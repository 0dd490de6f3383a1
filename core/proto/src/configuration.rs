//! Parsing and formatting of ensemble membership.
//!
//! Each server is described by a `server.N` line. This syntax is used in `zoo.cfg`, in
//! `reconfig` requests and in the `/zookeeper/config` znode.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

/// The error message for a malformed `server.N` line.
const SYNTAX_ERROR: &str = "expected HOST:PORT:PORT[:participant|:observer][;[HOST:]PORT]";
/// The largest valid server ID.
pub const MAX_ID: u64 = i64::MAX as u64;

/// A server of an ensemble, as described by a line of the form
/// `server.ID=HOST:PEER_PORT:ELECTION_PORT[:ROLE][;CLIENT_ADDRESS]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The server ID.
    pub id: u64,
    /// The host name or IP address, without brackets.
    ///
    /// If the server has several addresses, this field joins them with `|`. Each address has the
    /// form `HOST:PEER_PORT:ELECTION_PORT`, except for the last address, which omits the ports.
    pub host: String,
    /// The port that other servers connect to.
    pub peer_port: u16,
    /// The port that Apache ZooKeeper uses for leader election. Pinfold does not listen on it.
    pub election_port: u16,
    /// Whether the server is an observer, which replicates the log but does not vote.
    pub is_observer: bool,
    /// The `host:port` address for clients, or `None` if the line does not specify one.
    pub client: Option<String>,
}

/// The members of an ensemble, along with the version of that membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The members, keyed by server ID.
    pub members: BTreeMap<u64, Member>,
    /// The zxid of the transaction that installed this configuration, or 0 for the initial
    /// configuration.
    pub version: i64,
}

impl Configuration {
    /// Parses `server.N=...` and `version=HEX` lines. Lines with other keys are ignored.
    ///
    /// # Errors
    /// Returns a description of the problem if a line is malformed or a server ID appears twice.
    pub fn parse(text: &str) -> Result<Configuration, String> {
        let mut configuration = Configuration::default();
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let Some((key, value)) = line.split_once('=') else {
                return Err(format!("missing '=' in {line:?}"));
            };
            if key == "version" {
                let version = i64::from_str_radix(value, 16);
                configuration.version = version.map_err(|error| format!("{line:?}: {error}"))?;
            } else if key.starts_with("server.") {
                let member = Member::line(line)?;
                if configuration.members.insert(member.id, member).is_some() {
                    return Err(format!("{key} is listed more than once"));
                }
            }
        }
        Ok(configuration)
    }

    /// Returns the IDs of the voting members.
    pub fn voters(&self) -> impl Iterator<Item = u64> {
        self.members.values().filter(|member| !member.is_observer).map(|member| member.id)
    }

    /// Returns the IDs of the observers.
    pub fn observers(&self) -> impl Iterator<Item = u64> {
        self.members.values().filter(|member| member.is_observer).map(|member| member.id)
    }
}

/// Formats the configuration as it is stored in `/zookeeper/config`.
impl fmt::Display for Configuration {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, member) in &self.members {
            writeln!(out, "server.{id}={member}")?;
        }
        write!(out, "version={:x}", self.version)
    }
}

impl Member {
    /// Parses the value of a `server.N` line.
    ///
    /// # Errors
    /// Returns a description of the problem if the value is malformed.
    pub fn parse(id: u64, value: &str) -> Result<Member, String> {
        let (server, client) = value.split_once(';').unwrap_or((value, ""));
        let client = Some(client.trim()).filter(|client| !client.is_empty());
        let client = client.map(|client| client_address(client).ok_or(SYNTAX_ERROR)).transpose()?;
        let mut member = Member {
            id,
            host: String::new(),
            peer_port: 0,
            election_port: 0,
            is_observer: false,
            client,
        };
        for address in server.split('|') {
            member.add_address(address.trim())?;
        }
        Ok(member)
    }

    /// Parses `HOST:PEER_PORT:ELECTION_PORT[:ROLE]` and appends it to the member's addresses.
    fn add_address(&mut self, address: &str) -> Result<(), String> {
        let (host, rest) = split_host(address).ok_or(SYNTAX_ERROR)?;
        let mut parts = rest.split(':');
        let mut port = || parts.next().and_then(|port| port.trim().parse::<u16>().ok());
        let (Some(peer_port), Some(election_port)) = (port(), port()) else {
            return Err(SYNTAX_ERROR.to_owned());
        };
        match parts.next().map(str::trim) {
            None => {}
            Some(role) if role.eq_ignore_ascii_case("participant") => self.is_observer = false,
            Some(role) if role.eq_ignore_ascii_case("observer") => self.is_observer = true,
            Some(role) => {
                return Err(format!("invalid role {role:?}: expected participant or observer"));
            }
        }
        if host.is_empty() || parts.next().is_some() {
            return Err(SYNTAX_ERROR.to_owned());
        }
        self.host = if self.host.is_empty() {
            host.to_owned()
        } else {
            format!("{}:{}|{host}", self.peer_address(), self.election_port)
        };
        self.peer_port = peer_port;
        self.election_port = election_port;
        Ok(())
    }

    /// Parses a complete `server.N=...` line.
    ///
    /// # Errors
    /// Returns a description of the problem if the key or the value is malformed.
    pub fn line(line: &str) -> Result<Member, String> {
        let (key, value) =
            line.split_once('=').ok_or_else(|| format!("missing '=' in {line:?}"))?;
        let number = key.trim().strip_prefix("server.").and_then(|number| number.parse().ok());
        match number {
            Some(id @ 0..=MAX_ID) => Member::parse(id, value.trim()),
            _ => Err(format!("invalid key {key:?}: expected server.N with N from 0 to {MAX_ID}")),
        }
    }

    /// Splits a member with several addresses into one `Member` per address.
    pub fn places(&self) -> Vec<Member> {
        let Some((others, last)) = self.host.rsplit_once('|') else { return vec![self.clone()] };
        let client = || self.client.clone();
        let others = others.split('|').filter_map(|address| Member::parse(self.id, address).ok());
        let others = others.map(|address| Member { client: client(), ..address });
        let last = Member { host: last.to_owned(), ..self.clone() };
        let all = others.chain([last]);
        all.map(|address| Member { is_observer: self.is_observer, ..address }).collect()
    }

    /// Returns `true` if the host is a wildcard address such as `0.0.0.0`. A server can listen on a
    /// wildcard address, but other servers cannot connect to it.
    pub fn is_wildcard(&self) -> bool {
        self.host.parse().is_ok_and(|address: IpAddr| address.is_unspecified())
    }

    /// Returns `true` if the host is a wildcard or loopback address. On each machine, such an
    /// address refers to that machine itself.
    pub fn is_relative(&self) -> bool {
        let is_loopback = self.host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
        self.is_wildcard() || is_loopback || self.host.eq_ignore_ascii_case("localhost")
    }

    /// Returns `true` if the two members would listen on the same host and port.
    pub fn collides(&self, other: &Member) -> bool {
        let ports = |member: &Member| [member.peer_port, member.election_port];
        let shares_port = |own: &Member, other: &Member| {
            // Port 0 means that no port is assigned, so it cannot collide.
            let is_taken = |port: &u16| *port != 0 && ports(other).contains(port);
            own.host == other.host && ports(own).iter().any(is_taken)
        };
        let others = other.places();
        let shares_address =
            self.places().iter().any(|own| others.iter().any(|other| shares_port(own, other)));
        let is_wildcard = |client: &str| client.starts_with("0.0.0.0:");
        let shares_client = self.client.is_some()
            && self.client == other.client
            && !self.client.as_deref().is_some_and(is_wildcard);
        shares_address || shares_client
    }

    /// Returns the `host:port` address that other servers connect to. Multiple addresses are
    /// separated by `|`, as in a `server.N` line.
    pub fn peer_address(&self) -> String {
        match self.host.rsplit_once('|') {
            Some((others, last)) => format!("{others}|{}", join_host_port(last, self.peer_port)),
            None => join_host_port(&self.host, self.peer_port),
        }
    }
}

/// Formats the member as the value of a `server.N` line.
impl fmt::Display for Member {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_observer { "observer" } else { "participant" };
        write!(out, "{}:{}:{role}", self.peer_address(), self.election_port)?;
        match &self.client {
            Some(client) => write!(out, ";{client}"),
            None => Ok(()),
        }
    }
}

/// Splits `text` at the colon that follows the host, and strips any brackets from the host.
fn split_host(text: &str) -> Option<(&str, &str)> {
    match text.strip_prefix('[') {
        Some(rest) => rest.split_once("]:"),
        None => text.split_once(':'),
    }
}

/// Normalizes `[HOST:]PORT` to `HOST:PORT`. The host defaults to `0.0.0.0`.
pub(crate) fn client_address(text: &str) -> Option<String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host.trim_start_matches('[').trim_end_matches(']'), port),
        None => ("0.0.0.0", text),
    };
    Some(join_host_port(host, port.parse().ok()?))
}

fn join_host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_all_member_formats() {
        let plain = Member::parse(1, "zoo1:2888:3888").unwrap();
        assert_eq!((plain.peer_address().as_str(), plain.election_port), ("zoo1:2888", 3888));
        assert_eq!((plain.is_observer, plain.client), (false, None));
        let full = Member::parse(2, "[::1]:2888:3888:observer;127.0.0.1:2182").unwrap();
        assert_eq!(full.peer_address(), "[::1]:2888");
        assert_eq!((full.is_observer, full.client.as_deref()), (true, Some("127.0.0.1:2182")));
        let port = Member::parse(3, "h:1:2:participant;2183").unwrap();
        assert_eq!(port.client.as_deref(), Some("0.0.0.0:2183"));
        assert!(Member::parse(4, "h:1:2:Observer;").unwrap().is_observer);
        for invalid in ["h", "h:1", "h:1:x", "h:1:2:boss", ":1:2", "h:1:2|g", "h:1:2:observer:3"] {
            assert!(Member::parse(1, invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn parses_member_with_multiple_addresses() {
        let text = "a:1:2|[::1]:3:4|b:5:6:observer;0.0.0.0:7";
        let member = Member::parse(1, text).unwrap();
        assert_eq!(member.to_string(), text);
        let places = member.places();
        let addresses: Vec<String> = places.iter().map(Member::peer_address).collect();
        assert_eq!(addresses, ["a:1", "[::1]:3", "b:5"]);
        assert!(
            places.iter().all(|address| address.is_observer && address.client == member.client)
        );
        assert!(member.collides(&Member::parse(2, "c:1:2|b:9:5").unwrap()));
        assert!(!member.collides(&Member::parse(2, "c:1:2|b:9:8").unwrap()));
    }

    #[test]
    fn configuration_round_trips_through_text() {
        let text = "server.1=a:1:2:participant\nserver.10=[::1]:1:2:observer;0.0.0.0:3\nversion=1f";
        let parsed = Configuration::parse(text).unwrap();
        assert_eq!(parsed.to_string(), text);
        assert_eq!(parsed.version, 31);
        assert_eq!(parsed.voters().collect::<Vec<_>>(), [1]);
        assert_eq!(parsed.observers().collect::<Vec<_>>(), [10]);
        for invalid in
            ["server.1", "server.-1=a:1:2", "server.1=a:1:2\nserver.1=b:1:2", "version=x"]
        {
            assert!(Configuration::parse(invalid).is_err(), "{invalid}");
        }
    }
}

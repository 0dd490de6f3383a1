//! Finds the client address of each server of the ensemble, and sends it four-letter words.
//!
//! A `server.N` line need not name a client port, and only ZooKeeper 3.10 publishes TLS ports. We
//! then try the addresses in `--hosts`, and the member's host with the ports in `--hosts`. A short
//! session shows which member answers at an address, because the first byte of a session ID is the
//! ID of the server that created it. This needs no four-letter word other than `srvr`, and works
//! with Apache ZooKeeper too.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::join_all;
use pinfold_client::{Client, ErrorCode, Options, Tls, four_letter_word};
use pinfold_proto::internal::split_secure_address;
use pinfold_proto::{Configuration, Member};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::commands::session::close;
use crate::commands::{Failure, text};

/// How long to wait for a server's response to a four-letter word.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_PORT: &str = "2181";

/// What a server that serves clients reports about itself.
#[derive(Debug)]
pub(super) struct Status {
    /// The role, such as `leader` or `follower`.
    pub(super) mode: String,
    /// The last zxid that the server has applied.
    pub(super) zxid: u64,
}

/// A client port, and the TLS options that it needs.
#[derive(Clone, Debug, PartialEq)]
struct ClientPort {
    host: String,
    port: String,
    tls: Option<Tls>,
}

impl ClientPort {
    /// Parses `HOST[:PORT]`, where an IPv6 address is in brackets.
    fn new(address: &str, tls: Option<Tls>) -> ClientPort {
        let split = address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
        let (host, port) = split.unwrap_or((address, DEFAULT_PORT));
        ClientPort { host: host.trim_matches(['[', ']']).to_owned(), port: port.to_owned(), tls }
    }

    fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Returns options without credentials, because the address may be a guess.
    fn options(&self) -> Options {
        let defaults = Options::new(self.address());
        Options { tls: self.tls.clone(), connect_timeout: QUERY_TIMEOUT, ..defaults }
    }

    async fn query(&self, word: &str) -> Option<String> {
        timeout(QUERY_TIMEOUT, four_letter_word(self.options(), word)).await.ok()?.ok()
    }

    async fn status(&self) -> Option<Status> {
        let response = self.query("srvr").await?;
        let field = |name| response.lines().find_map(|line| line.strip_prefix(name));
        let zxid = field("Zxid: 0x").and_then(|hex| u64::from_str_radix(hex, 16).ok());
        Some(Status { mode: text::line(field("Mode: ")?), zxid: zxid.unwrap_or_default() })
    }

    async fn mode(&self) -> Option<String> {
        Some(self.status().await?.mode)
    }

    /// Returns the lowest byte of the ID of the server that serves clients at this port.
    async fn identify(&self) -> Option<u8> {
        // A closed port fails here at once, whereas a client would retry until its timeout.
        self.mode().await?;
        let client = Client::connect(Options { read_only: true, ..self.options() }).await.ok()?;
        let session = client.session();
        close(&client).await;
        Some(session?.id.to_be_bytes()[0])
    }
}

/// A server and the port at which it can be queried.
#[derive(Debug)]
pub(crate) struct Server {
    /// The configuration of the server, or `None` if it is known only from `--hosts`.
    member: Option<Member>,
    /// The secure client address in the server's `server.N` line, if there is one.
    secure_address: Option<String>,
    /// The port that has answered, or `None` if none has.
    port: Option<ClientPort>,
}

impl Server {
    /// Sends a four-letter word. Returns `None` if the server does not respond in time.
    pub(crate) async fn query(&self, word: &str) -> Option<String> {
        self.port.as_ref()?.query(word).await
    }

    /// Returns the mode that the server reports, such as `leader` or `follower`.
    pub(super) async fn mode(&self) -> Option<String> {
        self.port.as_ref()?.mode().await
    }

    /// Returns `None` if the server does not respond or is not serving clients.
    pub(super) async fn status(&self) -> Option<Status> {
        self.port.as_ref()?.status().await
    }

    pub(super) fn is_voter(&self) -> bool {
        self.member.as_ref().is_some_and(|member| !member.is_observer)
    }

    pub(super) fn id(&self) -> Option<u64> {
        self.member.as_ref().map(|member| member.id)
    }

    /// Returns the server's ID, or `-` if it has none.
    pub(super) fn name(&self) -> String {
        self.id().map_or_else(|| "-".to_owned(), |id| id.to_string())
    }

    /// Returns the value of the server's `server.N` line, or else its client address.
    pub(super) fn description(&self) -> String {
        let line =
            self.member.as_ref().map(|member| match (&member.client, &self.secure_address) {
                (_, None) => member.to_string(),
                (Some(_), Some(secure)) => format!("{member};{secure}"),
                (None, Some(secure)) => format!("{member};;{secure}"),
            });
        text::line(&line.or_else(|| self.address()).unwrap_or_default())
    }

    pub(super) fn to_json(&self) -> Value {
        json!({ "id": self.id(), "member": self.description(), "address": self.address() })
    }

    fn address(&self) -> Option<String> {
        self.port.as_ref().map(ClientPort::address)
    }

    /// Returns the member if its port has not been found yet.
    fn unlocated(&self) -> Option<&Member> {
        self.member.as_ref().filter(|_| self.port.is_none())
    }

    /// Uses the first client port of the `server.N` line that answers, if the line has any.
    async fn try_listed_port(&mut self, tls: &Option<Tls>) {
        let Some(member) = self.unlocated() else { return };
        let plain = member.client.iter().map(|address| ClientPort::new(address, None));
        // With port unification, the plain port accepts TLS too.
        let secure = self.secure_address.iter().chain(&member.client).filter(|_| tls.is_some());
        let secure = secure.map(|address| ClientPort::new(address, tls.clone()));
        let ports: Vec<ClientPort> = plain.chain(secure).collect();
        let host = member.places().remove(0).host;
        for mut port in ports {
            if port.host.parse().is_ok_and(|address: IpAddr| address.is_unspecified()) {
                port.host.clone_from(&host);
            }
            if port.mode().await.is_some() {
                self.port = Some(port);
                return;
            }
        }
    }
}

/// The members of the ensemble, or the servers in `--hosts` if there is no ensemble.
#[derive(Debug)]
pub(crate) struct ServerList {
    pub(crate) servers: Vec<Server>,
    /// The addresses in `--hosts`.
    named: Vec<ClientPort>,
    tls: Option<Tls>,
}

impl ServerList {
    /// Reads the membership and locates the members.
    pub(crate) async fn find(client: &Client) -> Result<ServerList, Failure> {
        let (config, mut secure) = match client.get("/zookeeper/config").await {
            Ok((data, _)) => parse_members(&String::from_utf8_lossy(&data))
                .map_err(|error| Failure::System(text::line(&error)))?,
            // ZooKeeper 3.4 does not publish its members.
            Err(error) if error.is(ErrorCode::NoNode) => Default::default(),
            Err(error) => return Err(error.into()),
        };
        let Options { hosts, tls, .. } = client.options();
        let hosts = hosts.split('/').next().unwrap_or_default().split(',').map(str::trim);
        let hosts = hosts.filter(|host| !host.is_empty());
        let named: Vec<_> = hosts.map(|host| ClientPort::new(host, tls.clone())).collect();
        // A standalone copy that an early build of 0.1.0 restored still lists its source's members.
        let is_standalone = async || match &named[..] {
            [port] => port.mode().await.as_deref() == Some("standalone"),
            _ => false,
        };
        let servers = if config.members.is_empty() || is_standalone().await {
            let server = |port| Server { member: None, secure_address: None, port: Some(port) };
            named.iter().cloned().map(server).collect()
        } else {
            let server = |(id, member)| Server {
                member: Some(member),
                secure_address: secure.remove(&id),
                port: None,
            };
            config.members.into_iter().map(server).collect()
        };
        let mut list = ServerList { servers, named, tls: tls.clone() };
        list.locate().await;
        Ok(list)
    }

    /// Looks for the members whose port has not been found yet.
    pub(super) async fn locate(&mut self) {
        join_all(self.servers.iter_mut().map(|server| server.try_listed_port(&self.tls))).await;
        let members = self.servers.iter().filter_map(Server::unlocated);
        let places = members.flat_map(Member::places).filter(|place| !place.is_wildcard());
        let hosts: Vec<String> = places.map(|place| place.host).collect();
        let mut guesses = Vec::new();
        for host in &hosts {
            for named in &self.named {
                let guess = ClientPort { host: host.clone(), ..named.clone() };
                if !self.named.contains(&guess) && !guesses.contains(&guess) {
                    guesses.push(guess);
                }
            }
        }
        // An address on another host comes last, because it may belong to a load balancer.
        let (direct, indirect) =
            self.named.iter().cloned().partition(|port| hosts.contains(&port.host));
        for ports in [direct, guesses, indirect] {
            self.try_ports(ports).await;
        }
    }

    /// Assigns each of `ports` to the unlocated member that answers there.
    async fn try_ports(&mut self, mut ports: Vec<ClientPort>) {
        if self.servers.iter().all(|server| server.port.is_some()) {
            return;
        }
        ports.retain(|port| self.servers.iter().all(|server| server.port.as_ref() != Some(port)));
        let ids = join_all(ports.iter().map(ClientPort::identify)).await;
        for (port, id) in ports.into_iter().zip(ids) {
            let has_id = |server: &&mut Server| {
                server.id().is_some_and(|own| Some(own.to_le_bytes()[0]) == id)
            };
            // IDs above 255 can share their lowest byte. The host then decides.
            let server = self.servers.iter_mut().filter(has_id).max_by_key(|server| {
                server.member.as_ref().is_some_and(|member| member.host == port.host)
            });
            if let Some(server) = server {
                server.port.get_or_insert(port);
            }
        }
    }

    /// Queries all servers concurrently and returns their modes in the same order.
    pub(super) async fn modes(&self) -> Vec<Option<String>> {
        join_all(self.servers.iter().map(Server::mode)).await
    }

    /// Names the members that have not been found on standard error, with the remedy.
    pub(super) fn report_unlocated(&self) {
        let unlocated = self.servers.iter().filter_map(Server::unlocated);
        let names: Vec<_> = unlocated.map(|member| format!("server.{}", member.id)).collect();
        if !names.is_empty() {
            crate::print_error(format_args!(
                "no answer from {}; add the client address of each running server to --hosts",
                names.join(", ")
            ));
        }
    }
}

/// Parses `/zookeeper/config` into the members, and their secure client addresses by server ID.
fn parse_members(text: &str) -> Result<(Configuration, BTreeMap<u64, String>), String> {
    let mut lines = Vec::new();
    let mut secure_addresses = BTreeMap::new();
    for line in text.lines() {
        let (line, secure) = split_secure_address(line)?;
        if let Some(address) = secure {
            secure_addresses.insert(Member::line(line)?.id, address);
        }
        lines.push(line);
    }
    Ok((Configuration::parse(&lines.join("\n"))?, secure_addresses))
}

#[cfg(test)]
mod tests {
    use pinfold_testkit::certificates::{Authority, write};

    use super::*;

    #[tokio::test]
    async fn member_is_found_at_the_secure_address_that_zookeeper_publishes() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new("CA");
        let key_store = write(directory.path(), "server.pem", &authority.issue("server").pem());
        let running = pinfold_server::Server::builder()
            .listen_secure("127.0.0.1:0")
            .property("ssl.keyStore.location", key_store.to_str().unwrap())
            .and_then(|builder| builder.property("ssl.clientAuth", "none")?.start())
            .unwrap();
        let ca_file = Some(write(directory.path(), "ca.pem", &authority.pem));
        let tls = Some(Tls { ca_file, ..Tls::default() });
        let (plain, secure) = (running.address(), running.secure_address().unwrap());
        let wildcard = secure.replace("127.0.0.1", "[0:0:0:0:0:0:0:0]");

        for (addresses, expected) in
            [(format!("{plain};{secure}"), &*plain), (format!(";{wildcard}"), secure)]
        {
            let value = format!("127.0.0.1:1:2:participant;{addresses}");
            let (mut config, mut secure) =
                parse_members(&format!("server.1={value}\nversion=0")).unwrap();
            let (member, secure_address) = (config.members.remove(&1), secure.remove(&1));
            let mut server = Server { member, secure_address, port: None };
            server.try_listed_port(&tls).await;
            assert_eq!(server.address().as_deref(), Some(expected));
            assert_eq!(server.description(), value);
        }
    }
}

//! Selects the server for a protocol test: an in-process Pinfold server or Apache ZooKeeper.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use pinfold_server::{Config, Server};

use crate::RawClient;

const PROPERTIES: &str = "-Dzookeeper.extendedTypesEnabled=true -Dzookeeper.enforceQuota=true \
                          -Dzookeeper.DigestAuthenticationProvider.superDigest=\
                          super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

/// A server under test, and a root znode that is private to one test.
#[derive(Debug)]
pub struct Target {
    /// The server's address as `host:port`.
    pub address: String,
    /// The path of the test's root znode.
    pub root: String,
    /// The in-process server, or `None` if the `PINFOLD_TEST_HOSTS` environment variable is set.
    ///
    /// The variable lets the same tests run against Apache ZooKeeper.
    pub server: Option<Server>,
}

impl Target {
    /// Starts a server unless `PINFOLD_TEST_HOSTS` is set, and creates the test's root znode.
    pub fn start() -> Target {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let server = std::env::var("PINFOLD_TEST_HOSTS").is_err().then(|| {
            let listen = "127.0.0.1:0".to_owned();
            let mut config = Config { listen, ..Config::default() };
            config.properties("test", PROPERTIES).unwrap();
            Server::builder().config(config).temporary_data_dir().start().unwrap()
        });
        let address = match &server {
            Some(server) => server.address(),
            None => std::env::var("PINFOLD_TEST_HOSTS").unwrap(),
        };
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos();
        let root = RawClient::connect(&address).create(&format!("/test-{nanos}-{number}"), "");
        Target { address, root, server }
    }

    /// Opens a new session.
    pub fn connect(&self) -> RawClient {
        RawClient::connect(&self.address)
    }

    /// Appends `rest` to the path of the test's root znode.
    pub fn path(&self, rest: &str) -> String {
        format!("{}{rest}", self.root)
    }
}

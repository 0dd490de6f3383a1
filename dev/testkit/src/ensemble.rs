//! Runs an ensemble of servers inside the test process, on free ports and temporary directories.

use std::thread::JoinHandle;

use pinfold_proto::records::ConnectRequest;
use pinfold_server::{Config, Server};
use tempfile::TempDir;

use crate::wire::handshake;
use crate::{RawClient, ask, free_port, pause};

/// An in-process ensemble. Servers are indexed from 0, and each server's `myid` is its index plus
/// 1.
#[derive(Debug)]
pub struct Ensemble {
    /// The zoo.cfg text of each server.
    pub texts: Vec<String>,
    /// The servers, with `None` for each server that is stopped.
    pub servers: Vec<Option<Server>>,
    /// The data directories. This field follows `servers` so that the servers are dropped first.
    pub folders: Vec<TempDir>,
}

impl Ensemble {
    /// Starts `count` servers.
    pub fn of(count: usize) -> Ensemble {
        Ensemble::with(count, "")
    }

    /// Starts `count` servers with the additional zoo.cfg lines in `settings`.
    pub fn with(count: usize, settings: &str) -> Ensemble {
        Ensemble::mixed(count, 0, settings)
    }

    /// Starts an ensemble with observers. The observers have the indexes after the voters.
    pub fn mixed(voters: usize, observers: usize, settings: &str) -> Ensemble {
        let mut ensemble = Ensemble::prepared(voters, observers, settings);
        let started: Vec<_> = (0..voters + observers).map(|at| ensemble.begin(at)).collect();
        ensemble.servers = started.into_iter().map(|s| Some(s.join().unwrap())).collect();
        ensemble
    }

    /// Prepares the configurations and data directories of an ensemble without starting any server.
    pub fn prepared(voters: usize, observers: usize, settings: &str) -> Ensemble {
        let count = voters + observers;
        let lines: String = (1..=count)
            .map(|id| {
                let (peer, client) = (free_port(), free_port());
                let role = if id <= voters { "participant" } else { "observer" };
                format!("server.{id}=127.0.0.1:{peer}:0:{role};127.0.0.1:{client}\n")
            })
            .collect();
        let folders: Vec<TempDir> = (0..count).map(|_| tempfile::tempdir().unwrap()).collect();
        let texts = folders.iter().enumerate().map(|(index, folder)| {
            std::fs::write(folder.path().join("myid"), format!("{}\n", index + 1)).unwrap();
            format!("dataDir={}\ntickTime=500\n{settings}{lines}", folder.path().display())
        });
        let texts: Vec<String> = texts.collect();
        Ensemble { texts, servers: (0..count).map(|_| None).collect(), folders }
    }

    /// Starts a server on a new thread. The thread finishes when the server has joined an ensemble.
    /// Join the thread to obtain the `Server`.
    pub fn begin(&self, index: usize) -> JoinHandle<Server> {
        let config = self.config(index);
        std::thread::spawn(|| Server::builder().config(config).start().unwrap())
    }

    /// Returns the parsed configuration of a server.
    pub fn config(&self, index: usize) -> Config {
        Config::parse(&self.texts[index], "test").unwrap()
    }

    /// Returns the client address of a running server.
    pub fn address(&self, index: usize) -> String {
        self.servers[index].as_ref().unwrap().address()
    }

    /// Opens a new session on a server, retrying until the server accepts it.
    pub fn connect(&self, index: usize) -> RawClient {
        self.open(index, &handshake(10_000))
    }

    /// Sends the handshake `request` to a server, retrying until the server replies.
    pub fn open(&self, index: usize, request: &ConnectRequest) -> RawClient {
        loop {
            match RawClient::open(&self.address(index), request) {
                Some(client) => return client,
                None => pause(),
            }
        }
    }

    /// Waits until a server is the leader and returns its index.
    pub fn leader(&self) -> usize {
        let mut running = (0..self.servers.len()).filter(|at| self.servers[*at].is_some()).cycle();
        loop {
            let index = running.next().unwrap();
            if ask(&self.address(index), "srvr").contains("Mode: leader") {
                return index;
            }
            pause();
        }
    }

    /// Stops a running server.
    pub fn stop(&mut self, index: usize) {
        self.servers[index].take().unwrap().stop().unwrap();
    }

    /// Restarts a stopped server.
    pub fn start(&mut self, index: usize) {
        let server = Server::builder().config(self.config(index)).start().unwrap();
        self.servers[index] = Some(server);
    }
}

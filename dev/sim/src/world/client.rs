//! Connects the real client from `core/client` to the simulated environment.

mod distant;
mod torn;

use std::sync::{Mutex, PoisonError};

pub(crate) use distant::Distance;
use distant::DistantSocket;
use pinfold_client::simulation::{Connecting, Socket, World};
use torn::TornSocket;

use crate::world::EPOCH_MS;
use crate::world::network::Host;
use crate::{Bug, Random};

/// The network, clock and random number generator of one client.
#[derive(Debug)]
pub(crate) struct ClientWorld {
    host: Host,
    random: Mutex<Random>,
    bug: Option<Bug>,
    distance: Option<Distance>,
    is_torn: bool,
}

impl ClientWorld {
    pub(crate) fn new(host: Host, seed: u64, bug: Option<Bug>) -> ClientWorld {
        let random = Mutex::new(Random::new(seed ^ 0x0475));
        ClientWorld { host, random, bug, distance: None, is_torn: false }
    }

    /// Puts the client at the end of a long and narrow link, which no fault creates or repairs.
    pub(crate) fn at(self, distance: Distance) -> ClientWorld {
        ClientWorld { distance: Some(distance), ..self }
    }

    /// Makes the client's connections pause or fail in the middle of what they receive.
    pub(crate) fn torn(self) -> ClientWorld {
        ClientWorld { is_torn: true, ..self }
    }
}

impl World for ClientWorld {
    fn connect<'a>(&'a self, address: &'a str) -> Connecting<'a> {
        Box::pin(async move {
            let socket = self.host.connect(address).await?;
            let mut socket: Box<dyn Socket> = Box::new(socket);
            if self.is_torn {
                socket = Box::new(TornSocket::new(socket, Random::new(self.random().into())));
            }
            Ok(match self.distance {
                Some(distance) => Box::new(DistantSocket::new(socket, distance)),
                None => socket,
            })
        })
    }

    fn random(&self) -> u32 {
        self.random.lock().unwrap_or_else(PoisonError::into_inner).next_u64() as u32
    }

    fn wall_ms(&self) -> i64 {
        EPOCH_MS + self.host.network.now_ms() as i64
    }

    fn is_planted(&self, fault: &str) -> bool {
        self.bug.is_some_and(|bug| bug.is_failpoint(fault))
    }
}

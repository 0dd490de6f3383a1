//! The connection of a client that is far from the servers. Its replies arrive late and slowly.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pinfold_client::simulation::Socket;
use tokio::time::{Instant, sleep_until};

use crate::Random;

const PACKET_BYTES: usize = 1400;

/// The delay and the bandwidth of the link from the servers to a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Distance {
    delay: Duration,
    bytes_per_second: u32,
}

impl Distance {
    pub(crate) const FAR: Distance =
        Distance { delay: Duration::from_millis(100), bytes_per_second: 40_000 };

    /// A link that carries a record of 100 kB well within any session timeout.
    pub(crate) const REMOTE_OFFICE: Distance =
        Distance { delay: Duration::from_millis(30), bytes_per_second: 600_000 };

    pub(crate) fn random(random: &mut Random) -> Distance {
        let delay = Duration::from_millis(*random.pick(&[2, 30, 100, 150]));
        Distance { delay, bytes_per_second: *random.pick(&[40_000, 200_000, 1_000_000]) }
    }
}

/// A socket that delays what another socket has received.
#[derive(Debug)]
pub(super) struct DistantSocket {
    near: Box<dyn Socket>,
    distance: Distance,
    link: Mutex<Link>,
}

#[derive(Debug, Default)]
struct Link {
    /// The packets on the link, each with its arrival time. An empty packet ends the stream.
    packets: VecDeque<(Instant, Vec<u8>)>,
    has_ended: bool,
}

impl DistantSocket {
    pub(super) fn new(near: Box<dyn Socket>, distance: Distance) -> DistantSocket {
        DistantSocket { near, distance, link: Mutex::default() }
    }

    /// Moves the received bytes onto the link, and returns the link.
    fn link(&self) -> MutexGuard<'_, Link> {
        let mut link = self.link.lock().unwrap_or_else(PoisonError::into_inner);
        while !link.has_ended {
            let mut packet = [0; PACKET_BYTES];
            let length = match self.near.try_read(&mut packet) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                read => read.unwrap_or(0),
            };
            let earliest = Instant::now() + self.distance.delay;
            let start = link.packets.back().map_or(earliest, |(last, _)| earliest.max(*last));
            let arrival =
                start + Duration::from_secs(length as u64) / self.distance.bytes_per_second;
            link.packets.push_back((arrival, packet[..length].to_vec()));
            link.has_ended = length == 0;
        }
        link
    }
}

impl Socket for DistantSocket {
    fn ready(
        &self,
        for_writing: bool,
    ) -> Pin<Box<dyn Future<Output = io::Result<bool>> + Send + '_>> {
        Box::pin(async move {
            let (arrival, has_ended) = {
                let link = self.link();
                (link.packets.front().map(|(arrival, _)| *arrival), link.has_ended)
            };
            tokio::select! {
                biased;
                () = sleep_until(arrival.unwrap_or_else(Instant::now)), if arrival.is_some() => {}
                // A failure is reported by a read, once it has crossed the link.
                _ = self.near.ready(for_writing), if !has_ended => {}
            }
            Ok(true)
        })
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut link = self.link();
        let arrived = link.packets.front_mut().filter(|(arrival, _)| *arrival <= Instant::now());
        let Some((_, packet)) = arrived else { return Err(ErrorKind::WouldBlock.into()) };
        let length = packet.len().min(buffer.len());
        buffer[..length].copy_from_slice(&packet[..length]);
        packet.drain(..length);
        if length > 0 && packet.is_empty() {
            link.packets.pop_front();
        }
        Ok(length)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.near.try_write(bytes)
    }
}

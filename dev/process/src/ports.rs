//! Allocates ports to tests that run side by side, in one process or in several.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;

use rustix::net::{AddressFamily, SocketType, sockopt};

const FIRST_PORT: u16 = 20_000;
const BLOCK_SIZE: u16 = 25;
const BLOCKS: u16 = 480;
/// The number of blocks that a process keeps, so that a long run cannot claim all of them.
const MAX_CLAIMS: usize = 32;

/// Returns an unused loopback port between 20000 and 31999.
///
/// The kernel picks ephemeral ports from a higher range, so it never assigns this port to another
/// socket. Callers in other processes do not get it either, even while a test's server is down.
pub fn free_port() -> u16 {
    static ALLOCATOR: Mutex<Option<Allocator>> = Mutex::new(None);
    let mut allocator = ALLOCATOR.lock().expect("the lock is not poisoned");
    allocator.get_or_insert_with(Allocator::new).next_port()
}

struct Allocator {
    /// The index of the last block that the allocator has tried to claim.
    block: u16,
    /// The remaining ports of the newest claim.
    ports: Range<u16>,
    /// A process claims a block of TCP ports by binding the UDP port of the first one. The kernel
    /// releases the claim however the process ends.
    claims: VecDeque<UdpSocket>,
}

impl Allocator {
    fn new() -> Allocator {
        let block = std::process::id() as u16 % BLOCKS;
        Allocator { block, ports: 0..0, claims: VecDeque::new() }
    }

    fn next_port(&mut self) -> u16 {
        for _ in 0..=BLOCKS {
            if let Some(port) = self.ports.find(|port| probe(*port).is_ok()) {
                return port;
            }
            self.block = (self.block + 1) % BLOCKS;
            let first = FIRST_PORT + self.block * BLOCK_SIZE;
            if let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
                self.ports = first..first + BLOCK_SIZE;
                self.claims.push_front(claim);
                self.claims.truncate(MAX_CLAIMS);
            }
        }
        panic!("cannot bind any of the {} loopback ports from {FIRST_PORT}", BLOCKS * BLOCK_SIZE);
    }
}

/// Fails if another program listens on `port`.
///
/// The probe must not listen: a child that another thread is starting would inherit the socket,
/// and occupy the port after the probe has ended.
fn probe(port: u16) -> rustix::io::Result<()> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Allocator, BLOCK_SIZE};

    #[test]
    fn allocators_that_start_at_the_same_block_share_no_port() {
        let mut allocators = [Allocator::new(), Allocator::new()];
        let mut ports = BTreeSet::new();
        for _ in 0..3 * BLOCK_SIZE {
            for allocator in &mut allocators {
                assert!(ports.insert(allocator.next_port()));
            }
        }
    }
}

//! Allocates ports to tests that run side by side, in one process or in several.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType, sockopt};

const FIRST_PORT: u16 = 20_000;
const BLOCK_SIZE: u16 = 25;
const BLOCKS: u16 = 480;
/// The number of blocks that a process keeps, so that a long run cannot claim all of them.
const MAX_CLAIMS: usize = 32;
/// The time between two attempts to reserve a port.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns an unused loopback port between 20000 and 31999.
///
/// The kernel picks ephemeral ports from a higher range, so it never assigns this port to another
/// socket. Callers in other processes do not get it either, even while a test's server is down.
pub fn free_port() -> u16 {
    static ALLOCATOR: Mutex<Option<Allocator>> = Mutex::new(None);
    let mut allocator = ALLOCATOR.lock().expect("the lock is not poisoned");
    allocator.get_or_insert_with(Allocator::new).next_port()
}

/// Waits until no other socket occupies the loopback `port`, and reserves it for a test's server.
///
/// This is for a test that cannot choose its port. Until the result is dropped, the kernel does not
/// assign the port as an ephemeral one. On Linux, a server can still listen on it.
///
/// # Errors
/// Returns an error if the port is still in use after `timeout`, or cannot be bound at all.
pub fn reserve_port(port: u16, timeout: Duration) -> io::Result<OwnedFd> {
    let deadline = Instant::now() + timeout;
    loop {
        match bind(port) {
            Err(Errno::ADDRINUSE) if Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            result => return Ok(result?),
        }
    }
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
            if let Some(port) = self.ports.find(|port| bind(*port).is_ok()) {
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

/// Binds a socket to `port`, which fails if a server could not listen there.
///
/// The socket must not listen: a child that another thread is starting would inherit it, and
/// occupy the port after the socket has been dropped.
fn bind(port: u16) -> rustix::io::Result<OwnedFd> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_port_is_reserved_for_a_server_once_its_listener_has_closed() {
        let port = free_port();
        let other = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        let refusal = reserve_port(port, Duration::ZERO).unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::AddrInUse);

        let waiting = std::thread::spawn(move || reserve_port(port, Duration::from_secs(60)));
        drop(other);
        let _reservation = waiting.join().unwrap().unwrap();
        std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    }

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

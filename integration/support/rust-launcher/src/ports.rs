//! Loopback ports that stay reserved, also while their server is down.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};

use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

/// A process keeps its latest reservations, at one file descriptor each.
const MAX_RESERVED: usize = 256;

static RESERVED: Mutex<VecDeque<OwnedFd>> = Mutex::new(VecDeque::new());

/// Reserves a port by binding it without listening.
///
/// Linux then gives the port to no connection and to no program that asks for any free port. A server that names the
/// port can listen on it if it sets `SO_REUSEADDR`, as goatQ and Kafka do.
///
/// # Errors
/// Fails if no port is free.
pub fn free_port() -> anyhow::Result<u16> {
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    net::sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let port = SocketAddr::try_from(net::getsockname(&socket)?)?.port();
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    if reserved.len() == MAX_RESERVED {
        reserved.pop_front();
    }
    reserved.push_back(socket);
    Ok(port)
}

/// Reserves several ports, as [`free_port`] does.
///
/// # Errors
/// Fails if too few ports are free.
pub fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    (0..count).map(|_| free_port()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reserved_port_goes_only_to_a_server_that_names_it() {
        let ports: BTreeSet<u16> = free_ports(MAX_RESERVED).unwrap().into_iter().collect();
        assert_eq!(ports.len(), MAX_RESERVED);
        for _ in 0..2_000 {
            let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            assert!(!ports.contains(&other.local_addr().unwrap().port()));
        }
        let address = (Ipv4Addr::LOCALHOST, *ports.first().unwrap());
        assert!(TcpStream::connect(address).is_err());
        let _server = TcpListener::bind(address).unwrap();
        TcpStream::connect(address).unwrap();
    }
}

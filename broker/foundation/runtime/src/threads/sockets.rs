//! The sockets of one network thread, which another thread ends if a hung disk blocks this one. Their clients would
//! otherwise wait for a request timeout before they look for a new leader.

use std::collections::HashSet;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// A descriptor's number and its peer. The connection owns the descriptor: a duplicate would halve the connections that
/// fit the limit on open files.
type SocketId = (RawFd, SocketAddr);

/// The accepted sockets of a thread, bounded by `max.connections`.
#[derive(Debug, Default)]
pub struct ThreadSockets {
    open: Mutex<HashSet<SocketId>>,
    is_blocked: AtomicBool,
}

/// Keeps a socket listed until it is dropped.
pub struct ListedSocket(Arc<ThreadSockets>, SocketId);

impl Drop for ListedSocket {
    fn drop(&mut self) {
        self.0.open.lock().remove(&self.1);
    }
}

impl ThreadSockets {
    pub fn list(self: &Arc<Self>, descriptor: RawFd, peer: SocketAddr) -> ListedSocket {
        self.open.lock().insert((descriptor, peer));
        ListedSocket(self.clone(), (descriptor, peer))
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Ordering::Relaxed)
    }

    /// Records whether the thread is blocked. If so, ends its connections.
    pub fn set_blocked(&self, is_blocked: bool) {
        self.is_blocked.store(is_blocked, Ordering::Relaxed);
        if is_blocked {
            let sockets = std::mem::take(&mut *self.open.lock());
            sockets.into_iter().for_each(shut_down);
        }
    }
}

/// Ends a connection and leaves its descriptor open for the owner.
#[expect(unsafe_code, reason = "the owner of the descriptor is blocked and cannot lend it")]
fn shut_down((descriptor, peer): SocketId) {
    // SAFETY: the number is not -1, and is used for one `dup`, which touches no memory and changes no file. If the
    // owner has just closed it, the call fails or duplicates another file, which the check of the peer then rejects.
    let Ok(duplicate) = unsafe { BorrowedFd::borrow_raw(descriptor) }.try_clone_to_owned() else { return };
    let socket = TcpStream::from(duplicate);
    let is_peer =
        |found: SocketAddr| (found.ip().to_canonical(), found.port()) == (peer.ip().to_canonical(), peer.port());
    if socket.peer_addr().is_ok_and(is_peer) {
        // An error means that the connection has ended.
        let _ = socket.shutdown(Shutdown::Both);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn only_the_listed_connections_of_a_blocked_thread_end() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let connect = || (TcpStream::connect(listener.local_addr().unwrap()).unwrap(), listener.accept().unwrap());
        let ((mut ended, (first, peer)), (mut kept, (mut second, _))) = (connect(), connect());
        let sockets = Arc::new(ThreadSockets::default());
        // The second entry is that of a closed socket whose number is in use again.
        let _listed = [sockets.list(first.as_raw_fd(), peer), sockets.list(second.as_raw_fd(), peer)];
        sockets.set_blocked(true);
        second.write_all(b"x").unwrap();
        assert_eq!((ended.read(&mut [0]).unwrap(), kept.read(&mut [0]).unwrap()), (0, 1));
    }
}

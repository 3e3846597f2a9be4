//! No client can keep the probes from the HTTP port.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use goatq_integration::node::Node;

#[test]
fn probes_pass_idle_and_slow_connections() {
    let node = Node::start(&[]).unwrap();
    for start in ["", "GET /metrics HTTP/1.1\r\n"] {
        let connect = |_| {
            let mut stream = TcpStream::connect(node.http()).unwrap();
            stream.write_all(start.as_bytes()).unwrap();
            stream
        };
        let mut streams: Vec<_> = (0..150).map(connect).collect();
        assert!(node.get("/healthz").unwrap().contains("healthy"));
        assert_eq!(streams[0].read(&mut [0]).unwrap_or(0), 0);
        // The probe has not waited for the others to time out.
        streams[50].set_nonblocking(true).unwrap();
        assert_eq!(streams[50].read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

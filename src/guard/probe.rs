//! Asks etcd whether it is ready, as the kubelet does.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Whether `/readyz` at this address of etcd's metrics answers 200 in time. etcd makes a linearizable read for that answer.
pub(crate) fn is_ready(metrics: SocketAddr, deadline: Duration) -> bool {
    let ask = || -> io::Result<bool> {
        let mut stream = TcpStream::connect_timeout(&metrics, deadline)?;
        stream.set_read_timeout(Some(deadline))?;
        stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n")?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(status.ends_with(b" 200"))
    };
    ask().unwrap_or(false)
}

//! Ends a connection that another thread is using.

use std::net::{Shutdown, TcpStream};

/// Makes the current and all later reads and writes on a socket and its clones return at once.
pub fn interrupt(socket: &TcpStream) {
    // An error means that the connection has already ended.
    let _ = socket.shutdown(Shutdown::Both);
    // On Windows, a shutdown affects only later calls. An error means that no call is in progress.
    #[cfg(windows)]
    let _ = crate::win32::network::cancel_io(socket);
}

//! A TCP listener on a thread of its own.

use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// Accepts connections on a free port of 127.0.0.1 until it is dropped, which also drops the handler.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(crate) port: u16,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    pub(crate) fn start(mut handle: impl FnMut(TcpStream) + Send + 'static) -> Listener {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let is_stopping = Arc::new(AtomicBool::new(false));
        let flag = is_stopping.clone();
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().take_while(|_| !flag.load(Ordering::SeqCst)) {
                let stream = stream.unwrap();
                stream.set_nodelay(true).unwrap();
                handle(stream);
            }
        });
        Listener { port, is_stopping, thread: Some(thread) }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // The connection wakes the thread. It fails only if the thread has already ended.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
        let has_failed = self.thread.take().is_some_and(|thread| thread.join().is_err());
        assert!(!has_failed || std::thread::panicking(), "the listener on port {} has failed", self.port);
    }
}

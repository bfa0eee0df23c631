//! An HTTP server that records requests. It also acts as a proxy for CONNECT requests that its handler accepts.

use super::tls::Identity;
use elpis_tls::outbound::Stream;
use serde_json::Value;
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) target: String,
    headers: HashMap<String, String>,
    pub(crate) body: String,
    pub(crate) received: Instant,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// The status, which further header lines may follow, and the body.
pub(crate) type Response = (&'static str, String);

pub(crate) struct Recorder {
    pub(crate) port: u16,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Recorder {
    pub(crate) async fn responding(status: &'static str, body: &'static str) -> Recorder {
        Recorder::start(None, move |_| (status, body.to_owned())).await
    }

    pub(crate) async fn start(
        tls: Option<&Identity>,
        handler: impl Fn(&Request) -> Response + Send + Sync + 'static,
    ) -> Recorder {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let recorder = Recorder { port: listener.local_addr().unwrap().port(), requests: Arc::default() };
        let (requests, acceptor) = (recorder.requests.clone(), tls.map(Identity::acceptor));
        let handler = Arc::new(move |request: Request| {
            let response = handler(&request);
            requests.lock().unwrap().push(request);
            response
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (handler, acceptor) = (handler.clone(), acceptor.clone());
                tokio::spawn(async move {
                    match acceptor {
                        Some(acceptor) => serve(acceptor.accept(stream).await?, &*handler).await,
                        None => serve(stream, &*handler).await,
                    }
                });
            }
        });
        recorder
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    pub(crate) fn last(&self) -> Request {
        self.requests().pop().expect("a request")
    }
}

async fn serve(stream: impl Stream, handler: &(impl Fn(Request) -> Response + Sync)) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > 2 {}
    let mut first = head.split(' ').map(str::to_owned);
    let (method, target) = (first.next().unwrap_or_default(), first.next().unwrap_or_default());
    let headers = head.lines().filter_map(|line| line.split_once(": "));
    let headers: HashMap<String, String> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await?;
    let tunnel = target
        .strip_prefix("localhost:")
        .filter(|_| method == "CONNECT")
        .map(|port| format!("127.0.0.1:{port}"));
    let (status, body) = handler(Request {
        method,
        target,
        headers,
        body: String::from_utf8(body).unwrap(),
        received: Instant::now(),
    });
    if let Some(address) = tunnel.filter(|_| status.starts_with("200")) {
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        return copy_bidirectional(&mut stream, &mut TcpStream::connect(address).await?).await.map(drop);
    }
    stream
        .write_all(format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await?;
    stream.shutdown().await
}

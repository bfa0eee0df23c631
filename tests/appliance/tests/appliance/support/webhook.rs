//! A webhook receiver on the machines' network.

use super::lan::HOST_ADDRESSES;
use serde_json::Value;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};

pub(crate) struct Webhook {
    pub(crate) url: String,
    pub(crate) notifications: Receiver<Value>,
}

impl Webhook {
    pub(crate) fn start() -> Webhook {
        let listener = TcpListener::bind((HOST_ADDRESSES[0], 0)).unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let (sender, notifications) = channel();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                // A machine that loses power leaves its connection open, which must not block the others.
                let sender = sender.clone();
                std::thread::spawn(move || {
                    let result =
                        stream.and_then(receive).and_then(|body| sender.send(body).map_err(io::Error::other));
                    if let Err(error) = result {
                        println!("webhook: {error}");
                    }
                });
            }
        });
        Webhook { url, notifications }
    }
}

fn receive(mut stream: TcpStream) -> io::Result<Value> {
    let mut reader = BufReader::new(&stream);
    let mut length = 0;
    for line in reader.by_ref().lines() {
        let line = line?.to_lowercase();
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        } else if line.is_empty() {
            break;
        }
    }
    let body = serde_json::from_reader(reader.take(length))?;
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
    Ok(body)
}

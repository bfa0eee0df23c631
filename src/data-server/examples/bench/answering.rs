//! A Tentacle server that only answers: what the product's is measured by. A process of its own, as that one is.

use crate::process::Process;
use anyhow::{Context, Result};
use elpis_tls::Shown;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// How often it looks whether the bench is still there.
const LOOK: Duration = Duration::from_secs(1);

/// Starts it; with a folder for its certificate it speaks TLS alone.
pub(crate) fn start(address: SocketAddr, certificates: Option<&Path>) -> Result<Process> {
    let address = address.to_string();
    let mut arguments: Vec<&OsStr> = vec!["--answer".as_ref(), address.as_ref()];
    if let Some(folder) = certificates {
        arguments.extend([OsStr::new("--certificates"), folder.as_os_str()]);
    }
    Process::start(&std::env::current_exe()?, &arguments)
}

/// Serves until the bench ends. Certificate and settings are those of the product's server.
pub(crate) async fn serve(address: SocketAddr, certificates: Option<&Path>) -> Result<()> {
    let acceptor = match certificates {
        Some(folder) => {
            let (certificate, key) = (folder.join("tentacle.crt"), folder.join("tentacle.key"));
            elpis_tls::make(&certificate, &key, "n5", address.ip())?;
            let shown = Shown::open(&certificate, &key, None)?;
            Some(TlsAcceptor::from(std::sync::Arc::new(shown.server(None, &[])?)))
        }
        None => None,
    };
    let listener = TcpListener::bind(address).await?;
    let parent = parent_id();
    let answering = async {
        loop {
            let Ok((stream, _)) = listener.accept().await else { continue };
            tokio::spawn(one(stream, acceptor.clone()));
        }
    };
    let alone = async {
        while parent_id() == parent {
            tokio::time::sleep(LOOK).await;
        }
    };
    tokio::select! { () = answering => {}, () = alone => {} }
    Ok(())
}

async fn one(stream: TcpStream, acceptor: Option<TlsAcceptor>) -> Result<()> {
    stream.set_nodelay(true)?;
    match acceptor {
        Some(acceptor) => answer(acceptor.accept(stream).await?).await,
        None => answer(stream).await,
    }
}

async fn answer(stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
    let (mut stream, mut line, mut content) = (BufReader::new(stream), String::new(), Vec::new());
    loop {
        line.clear();
        if stream.read_line(&mut line).await? == 0 || line.starts_with("QUIT") {
            return Ok(stream.shutdown().await?);
        }
        let size = line.trim_end().rsplit(' ').next().and_then(|size| size.parse().ok());
        stream.write_all(b"SEND OK\n").await?;
        stream.flush().await?;
        content.resize(size.context("an offer without a size")?, 0);
        stream.read_exact(&mut content).await?;
        stream.write_all(b"SEND OK\n").await?;
        stream.flush().await?;
    }
}

//! A Tentacle server that acknowledges files without storing them: the baseline for the real Tentacle server.
//! Like the real one, it runs in its own process.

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

/// Interval between checks that the parent benchmark process is still running.
const LOOK: Duration = Duration::from_secs(1);

/// Starts the null server. If `certificates` names a directory for its certificate, it accepts only TLS.
pub(crate) fn start(address: SocketAddr, certificates: Option<&Path>) -> Result<Process> {
    let address = address.to_string();
    let mut arguments: Vec<&OsStr> = vec!["--answer".as_ref(), address.as_ref()];
    if let Some(folder) = certificates {
        arguments.extend([OsStr::new("--certificates"), folder.as_os_str()]);
    }
    Process::start(&std::env::current_exe()?, &arguments)
}

/// Serves until the benchmark exits. Uses the same kind of certificate and the same TLS settings as the real
/// server.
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
        content.resize(size.context("the SEND request has no size")?, 0);
        stream.read_exact(&mut content).await?;
        stream.write_all(b"SEND OK\n").await?;
        stream.flush().await?;
    }
}

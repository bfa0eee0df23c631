//! A Tentacle server that acknowledges files without storing them: the baseline for the real Tentacle server.
//! Like the real one, it runs in its own process.

use crate::process::Process;
use anyhow::{Context, Result};
use elpis_tls::CertResolver;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// Interval between checks that the parent benchmark process is still running.
const PARENT_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the null server. If `certificates` names a directory for its certificate, it accepts only TLS.
pub(crate) fn start(address: SocketAddr, certificates: Option<&Path>) -> Result<Process> {
    let address = address.to_string();
    let mut arguments: Vec<&OsStr> = vec!["--answer".as_ref(), address.as_ref()];
    if let Some(dir) = certificates {
        arguments.extend([OsStr::new("--certificates"), dir.as_os_str()]);
    }
    Process::start(&std::env::current_exe()?, &arguments)
}

/// Serves until the benchmark exits. Uses the same kind of certificate and the same TLS settings as the real
/// server.
pub(crate) async fn serve(address: SocketAddr, certificates: Option<&Path>) -> Result<()> {
    let acceptor = match certificates {
        Some(dir) => {
            let (certificate, key) = (dir.join("tentacle.crt"), dir.join("tentacle.key"));
            elpis_tls::ensure_self_signed(&certificate, &key, "n5", address.ip())?;
            let resolver = CertResolver::open(&certificate, &key, None)?;
            Some(TlsAcceptor::from(std::sync::Arc::new(resolver.server_config(None, &[])?)))
        }
        None => None,
    };
    let listener = TcpListener::bind(address).await?;
    let parent = parent_id();
    let accept_loop = async {
        loop {
            let Ok((stream, _)) = listener.accept().await else { continue };
            tokio::spawn(handle_connection(stream, acceptor.clone()));
        }
    };
    let parent_exited = async {
        while parent_id() == parent {
            tokio::time::sleep(PARENT_POLL_INTERVAL).await;
        }
    };
    tokio::select! { () = accept_loop => {}, () = parent_exited => {} }
    Ok(())
}

async fn handle_connection(stream: TcpStream, acceptor: Option<TlsAcceptor>) -> Result<()> {
    stream.set_nodelay(true)?;
    match acceptor {
        Some(acceptor) => acknowledge_files(acceptor.accept(stream).await?).await,
        None => acknowledge_files(stream).await,
    }
}

async fn acknowledge_files(stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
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

//! A stand-in for a cluster on loopback, which can also misbehave: the agents' HTTPS API and a plain Tentacle server.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_agent_protocol::messages::*;
use elpis_agent_protocol::remote_config::{self, CollectionFile, RemoteConfig};
use elpis_agent_protocol::{
    EncryptionKey, Pin, PublicKey, SERVER_NAME, SigningKey, report, request, sha256_hex,
};
use md5::{Digest, Md5};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{from_slice, to_vec};
use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};
use tempfile::TempDir;

pub(crate) const TOKEN: &str = "valid-token";

#[derive(Default)]
pub(crate) struct State {
    pub(crate) identity: Option<(PublicKey, EncryptionKey, Enrollment)>,
    /// The status with which every HTTPS request fails.
    pub(crate) error_status: Option<u16>,
    pub(crate) encrypted: Option<String>,
    /// Content by SHA-256.
    pub(crate) files: HashMap<String, Vec<u8>>,
    pub(crate) status: ConfigStatus,
    /// The reports, whose signatures have been verified.
    pub(crate) reports: Vec<String>,
}

impl State {
    fn store_report(&mut self, content: &[u8]) {
        let (report, signer) = report::verify(content);
        assert_eq!(signer, Some(Ok(self.identity.as_ref().unwrap().0)));
        self.reports.push(String::from_utf8(report.to_vec()).unwrap());
    }
}

pub(crate) struct Cluster {
    dir: TempDir,
    authority: SigningKey,
    state: Mutex<State>,
    pub(crate) pin: Pin,
    pub(crate) https_port: u16,
    pub(crate) tentacle_port: u16,
}

fn openssl(dir: &TempDir, arguments: &str) -> String {
    let output = Command::new("openssl").args(arguments.split(' ')).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn read_line(stream: &mut impl BufRead) -> io::Result<String> {
    stream.lines().next().unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()))
}

fn read_bytes(stream: &mut impl Read, length: &str) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut bytes).map(|()| bytes)
}

/// Serves one connection at a time. An error means that the agent has closed it.
fn serve(listener: TcpListener, handle: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) {
    std::thread::spawn(move || listener.incoming().for_each(|stream| drop(stream.and_then(&handle))));
}

impl Cluster {
    pub(crate) fn start() -> Arc<Cluster> {
        let dir = tempfile::tempdir().unwrap();
        let pem = openssl(&dir, "req -x509 -newkey ed25519 -nodes -subj /CN=cluster -keyout key.pem");
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let pin =
            Pin::from_spki(&ParsedCertificate::try_from(&certificate).unwrap().subject_public_key_info());
        let key = PrivateKeyDer::from_pem_file(dir.path().join("key.pem")).unwrap();
        let tls =
            ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = Arc::new(tls.with_single_cert(vec![certificate], key).unwrap());
        let [https, tentacle] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [https_port, tentacle_port] =
            [&https, &tentacle].map(|listener| listener.local_addr().unwrap().port());
        let authority = SigningKey::generate().unwrap();
        let cluster =
            Arc::new(Cluster { dir, authority, state: Mutex::default(), pin, https_port, tentacle_port });
        // The threads hold weak references, so that the directory is deleted after the test.
        let (console, relay) = (Arc::downgrade(&cluster), Arc::downgrade(&cluster));
        serve(https, move |stream| {
            let stream = StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), stream);
            console.upgrade().map_or(Ok(()), |cluster| cluster.serve_https(BufReader::new(stream)))
        });
        serve(tentacle, move |stream| {
            relay.upgrade().map_or(Ok(()), |cluster| cluster.serve_tentacle(BufReader::new(stream)))
        });
        cluster
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn last_report(&self) -> String {
        self.state().reports.last().cloned().unwrap_or_default()
    }

    /// Offers a configuration. `script` becomes the file `probe` of the collection `tools`.
    pub(crate) fn publish(&self, version: u32, text: Option<&str>, script: Option<&str>) {
        let mut state = self.state();
        let files = Vec::from_iter(script.map(|script| {
            let sha256 = sha256_hex(script.as_bytes());
            state.files.insert(sha256.clone(), script.into());
            CollectionFile {
                collection: "tools".into(),
                name: "probe".into(),
                sha256,
                size: script.len() as u64,
            }
        }));
        let (_, recipient, enrollment) = state.identity.clone().unwrap();
        let (issued_ms, text) = (version.into(), text.map(str::to_owned));
        let config = RemoteConfig { agent: enrollment.name, version, issued_ms, text, files };
        state.encrypted = Some(remote_config::encrypt(&config, &recipient, &self.authority).unwrap());
    }

    fn enrollment(&self, name: String, key: PublicKey) -> Enrollment {
        let spki =
            STANDARD.encode([&b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"[..], &key.0].concat());
        let pem = format!("-----BEGIN PUBLIC KEY-----\n{spki}\n-----END PUBLIC KEY-----\n");
        std::fs::write(self.dir.path().join("agent.pem"), pem).unwrap();
        std::fs::write(self.dir.path().join("extensions"), "extendedKeyUsage=clientAuth").unwrap();
        let arguments = "x509 -new -subj /CN=agent -key key.pem -force_pubkey agent.pem -extfile extensions";
        Enrollment {
            name,
            certificate: openssl(&self.dir, arguments),
            certificate_expires: 0,
            trusted_keys: Vec::new(),
            authority_key: self.authority.public_key(),
            https_servers: Vec::new(),
            tentacle_servers: Vec::new(),
            time_ms: jiff::Timestamp::now().as_millisecond(),
        }
    }

    fn respond(&self, path: &str, key: PublicKey, body: &[u8]) -> Result<Vec<u8>, u16> {
        let mut state = self.state();
        state.error_status.map_or(Ok(()), Err)?;
        if path == ENROLL_PATH {
            let request = from_slice::<EnrollRequest>(body)
                .ok()
                .filter(|request| request.token == TOKEN)
                .ok_or(401_u16)?;
            state.identity = Some((key, request.encryption_key, self.enrollment(request.name, key)));
        }
        let (.., enrollment) = state.identity.clone().filter(|identity| identity.0 == key).ok_or(401_u16)?;
        if path == CONFIG_PATH {
            state.status = from_slice(body).unwrap();
            let new = state
                .encrypted
                .clone()
                .filter(|text| Some(sha256_hex(text.as_bytes())) != state.status.received_sha256);
            Ok(to_vec(&new.map_or(ConfigOffer::Unchanged, |encrypted| ConfigOffer::Update { encrypted }))
                .unwrap())
        } else if let Some(sha256) = path.strip_prefix(FILES_PREFIX) {
            state.files.get(sha256).cloned().ok_or(404)
        } else if path.starts_with(REPORTS_PREFIX) {
            state.store_report(body);
            Ok(Vec::new())
        } else {
            Ok(to_vec(&enrollment).unwrap())
        }
    }

    fn serve_https(&self, mut stream: BufReader<StreamOwned<ServerConnection, TcpStream>>) -> io::Result<()> {
        loop {
            let (line, mut headers) = (read_line(&mut stream)?, HashMap::new());
            assert_eq!(stream.get_ref().conn.server_name(), Some(SERVER_NAME));
            while let Some((name, value)) = read_line(&mut stream)?.split_once(": ") {
                headers.insert(name.to_owned(), value.to_owned());
            }
            let body = read_bytes(&mut stream, &headers["Content-Length"])?;
            let words: Vec<_> = line.split(' ').collect();
            let key = request::verify(&headers["Authorization"], words[0], words[1], &body).unwrap();
            let response =
                match self.respond(words[1], key, &body).map(|body| String::from_utf8(body).unwrap()) {
                    Ok(body) if body.is_empty() => "204 No Content\r\n\r\n".to_owned(),
                    Ok(body) => format!(
                        "200 OK\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
                        body.len()
                    ),
                    Err(status) => {
                        format!("{status} Error\r\ncontent-length: 18\r\n\r\n{{\"error\":\"denied\"}}")
                    }
                };
            stream.get_mut().write_all(format!("HTTP/1.1 {response}").as_bytes())?;
        }
    }

    fn serve_tentacle(&self, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        loop {
            let line = read_line(&mut stream)?;
            if let Some((_, size)) = line.split_once(" SIZE ") {
                stream.get_mut().write_all(b"SEND OK\n")?;
                let content = read_bytes(&mut stream, size)?;
                self.state().store_report(&content);
                stream.get_mut().write_all(b"SEND OK\n")?;
                continue;
            }
            let Some(name) = line.strip_prefix("RECV <") else { return Ok(()) };
            let state = self.state();
            let md5 = Md5::digest(&state.identity.as_ref().unwrap().2.name);
            let content = match name.strip_suffix(".efile>") {
                Some(sha256) => state.files.get(sha256).cloned(),
                None => {
                    assert_eq!(
                        name,
                        md5.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + ".econf>"
                    );
                    state.encrypted.clone().map(String::into_bytes)
                }
            };
            drop(state);
            let Some(content) = content else {
                stream.get_mut().write_all(b"RECV ERR (file does not exist)\n")?;
                continue;
            };
            writeln!(stream.get_mut(), "RECV SIZE {}", content.len())?;
            assert_eq!(read_line(&mut stream)?, "RECV OK");
            stream.get_mut().write_all(&content)?;
        }
    }
}

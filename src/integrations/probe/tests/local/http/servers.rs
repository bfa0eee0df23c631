//! The web servers that the HTTP tests run against: nginx, and scripted ones for what nginx cannot do.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::io::{AsyncRead, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

const NGINX: &str = "../../../target/tools/nginx/usr/sbin/nginx";

/// Returns a private authority as PEM, and its certificate for `shop.test`.
fn certificates() -> (String, CertifiedIssuer<'static, KeyPair>) {
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, "Test CA");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let server = CertificateParams::new(["shop.test".to_owned()]).unwrap();
    (authority.pem(), CertifiedIssuer::signed_by(server, KeyPair::generate().unwrap(), &authority).unwrap())
}

/// Returns the parts of a TLS server that offers these protocols, and its URL with the settings that it needs.
pub(super) async fn tls_listener(protocols: &[&str]) -> (TcpListener, TlsAcceptor, String) {
    let (_, certificate) = certificates();
    let key = certificate.key().serialize_der().try_into().unwrap();
    let mut config = rustls::ServerConfig::builder_with_provider(elpis_tls::crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)
        .unwrap();
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/ verify_tls no", listener.local_addr().unwrap());
    (listener, Arc::new(config).into(), url)
}

pub(super) struct Nginx {
    pub(super) http: String,
    /// Needs the target 127.0.0.1, because its host name does not resolve.
    pub(super) https: String,
    pub(super) ca: String,
    /// A certificate and key that the server accepts from a client.
    pub(super) identity: String,
    process: Child,
    _directory: tempfile::TempDir,
}

impl Nginx {
    pub(super) async fn start() -> Nginx {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        let ports = [(); 2].map(|()| elpis_test_devices::free_port());
        let ([plain, secure], (ca, certificate)) = (ports, certificates());
        let identity = certificate.pem() + &certificate.key().serialize_pem();
        write("server.pem", &identity);
        write("ca.pem", &ca);
        write("users", "ada:{PLAIN}hunter22\n");
        write("private", "members only");
        write("large", &format!("start{}end", "é".repeat(1_500_000)));
        let root = directory.path().display();
        let config = format!(
            r#"daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {{}}
            http {{
                access_log off; default_type text/html; root {root}; gzip on; gzip_min_length 1;
                client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
                uwsgi_temp_path tmp; scgi_temp_path tmp;
                server {{
                    listen 127.0.0.1:{plain}; listen 127.0.0.1:{secure} ssl http2;
                    ssl_certificate server.pem; ssl_certificate_key server.pem; ssl_protocols TLSv1.2 TLSv1.3;
                    ssl_client_certificate ca.pem; ssl_verify_client optional;
                    location = /client {{ return 200 $ssl_client_verify; }}
                    location = /elsewhere {{ return 302 https://127.0.0.1:{secure}/client; }}
                    location = /version {{ return 200 "$server_protocol $host"; }}
                    location = / {{ return 200 "Add to cart: 17 items ($host/$ssl_server_name/$http_accept_encoding)\n"; }}
                    location = /json {{ return 200 '{{"status":"UP","ready":true,"load":1e-7,"queue":[4]}}'; }}
                    location = /moved {{ return 301 /private; }}
                    location = /loop {{ return 302 /loop; }}
                    location = /private {{ auth_basic members; auth_basic_user_file users; }}
                }}
            }}"#
        );
        write("nginx.conf", &config);
        let process = Command::new(NGINX)
            .args(["-e", "stderr", "-c", "nginx.conf", "-p", &root.to_string()])
            .spawn()
            .unwrap_or_else(|why| panic!("cannot start {NGINX}: {why}; run scripts/setup"));
        let (http, https) = (format!("http://127.0.0.1:{plain}"), format!("https://shop.test:{secure}"));
        let mut nginx = Nginx { http, https, ca, identity, process, _directory: directory };
        let deadline = Instant::now() + Duration::from_secs(30);
        while TcpStream::connect(("127.0.0.1", secure)).await.is_err() {
            assert!(
                nginx.process.try_wait().unwrap().is_none() && Instant::now() < deadline,
                "nginx did not start"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        nginx
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A scripted server that records its requests.
pub(super) struct Server {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Passes each request and its connection to `handle`.
    pub(super) async fn start<F: Future<Output = ()> + Send>(
        handle: impl Fn(String, TcpStream) -> F + Send + Sync + 'static,
    ) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (requests, handle) = (Arc::new(Mutex::new(Vec::new())), Arc::new(handle));
        let server = Server { url, requests: Arc::clone(&requests) };
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (requests, handle) = (Arc::clone(&requests), Arc::clone(&handle));
                tokio::spawn(async move {
                    if let Some(request) = read_request(&mut stream).await {
                        requests.lock().unwrap().push(request.clone());
                        handle(request, stream).await;
                    }
                });
            }
        });
        server
    }

    /// Answers each request with `respond(request)`, and closes the connection.
    pub(super) async fn responding<R: Into<Vec<u8>>>(
        respond: impl Fn(&str) -> R + Send + Sync + 'static,
    ) -> Server {
        Server::start(move |request, mut stream| {
            let response: Vec<u8> = respond(&request).into();
            async move { drop(stream.write_all(&response).await) }
        })
        .await
    }

    /// Returns the requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

pub(super) async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.ok()?.into());
    }
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    Some(head + &String::from_utf8(body).unwrap())
}

//! TLS, passwords, back-off and the audit log.

use crate::support::{PASS, Sandbox, Server, fails, succeeds};
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

const SERVER_TLS: &str = "-e %/server.pem -k %/server.key";

/// Creates certificates as older guides do: RSA, and no extensions, so the only name is the common name.
fn with_certificates() -> Sandbox {
    let sandbox = Sandbox::new();
    let openssl = |line: &str| succeeds(sandbox.run(&format!("openssl {line}")));
    let (rsa, ec) = ("rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-256");
    for (name, key) in [("ca", rsa), ("other", ec)] {
        openssl(&format!(
            "req -x509 -nodes -newkey {key} -subj /CN={name} -keyout {name}.key -out {name}.pem"
        ));
    }
    for (name, subject, key) in [("server", "127.0.0.1", rsa), ("client", "web-1", ec)] {
        openssl(&format!("req -nodes -newkey {key} -subj /CN={subject} -keyout {name}.key -out {name}.csr"));
        openssl(&format!(
            "x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out {name}.pem"
        ));
    }
    sandbox.write("a", "a");
    sandbox
}

#[test]
fn all_security_levels() {
    let sandbox = with_certificates();
    let (own, foreign) = ("-e client.pem -k client.key", "-e other.pem -k other.key");
    let plain = sandbox.server("");
    succeeds(sandbox.client(plain.port, "a"));

    let optional = sandbox.server(&format!("-o {SERVER_TLS}"));
    for options in ["-c", "-f ca.pem", foreign] {
        succeeds(sandbox.client(optional.port, &format!("{options} a")));
    }
    fails(sandbox.client(optional.port, "a"), "[err]");
    fails(sandbox.client(optional.port, "-f other.pem a"), "TLS handshake");
    assert!(optional.stop().audit.iter().all(|record| record["verified"] == false));

    let required = sandbox.server(&format!("-I -o {SERVER_TLS} -f %/ca.pem -x secret"));
    succeeds(sandbox.client(required.port, &format!("{own} -x secret a")));
    succeeds(sandbox.client(required.port, &format!("{own} -f ca.pem -x secret a")));
    for options in ["-c", foreign] {
        fails(sandbox.client(required.port, &format!("{options} -x secret a")), "[err]");
    }
    sandbox.write("password", "secret");
    let relay = sandbox.server(&format!(
        "-b 127.0.0.1 -g {} --upstream-ca ca.pem --upstream-cert client.pem --upstream-key client.key \
         --upstream-password-file password",
        required.port
    ));
    succeeds(sandbox.client(relay.port, "a"));
    let logs = required.stop();
    assert_eq!(logs.results(), [&["SEND ok"; 3][..], &["TLS certificate rejected"; 2]].concat());
    assert!(logs.audit[0]["subject"] == "CN=web-1" && logs.audit[0]["verified"] == true);
}

#[test]
fn tls_interoperates_with_python() {
    const CLIENT: &str = r#"
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.load_verify_locations("ca.pem")
context.load_cert_chain("client.pem", "client.key")
for port in sys.argv[1:]:
    peer = context.wrap_socket(socket.create_connection(("127.0.0.1", int(port)), 30))
    for message in (b"SEND <p> SIZE 1\n", b"p"):
        peer.sendall(message)
        assert peer.recv(99) == b"SEND OK\n"
    print(peer.version())
"#;
    const SERVER: &str = r#"
import socket, ssl
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.verify_mode = ssl.CERT_REQUIRED
context.load_verify_locations("ca.pem")
context.load_cert_chain("server.pem", "server.key")
socket.setdefaulttimeout(30)
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
peer = context.wrap_socket(listener.accept()[0], server_side=True)
for message in (b"SEND <a> SIZE 1\n", b"a"):
    assert peer.recv(99) == message
    peer.sendall(b"SEND OK\n")
"#;
    let sandbox = with_certificates();
    let [both, old] = ["", "-z SSLv23:!TLSv1_3"]
        .map(|versions| sandbox.server(&format!("-o {SERVER_TLS} -f %/ca.pem {versions}")));
    assert_eq!(sandbox.python(CLIENT, &format!("{} {}", both.port, old.port)), "TLSv1.3\nTLSv1.2\n");

    let mut python = sandbox.command("python3 -c").arg(SERVER).stdout(Stdio::piped()).spawn().unwrap();
    let port = BufReader::new(python.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let output = sandbox.client(port.parse().unwrap(), "-e client.pem -k client.key -f ca.pem a");
    assert!(python.wait().unwrap().success(), "{output:?}");
    succeeds(output);
}

#[test]
fn unusable_keys_are_startup_errors() {
    let sandbox = with_certificates();
    succeeds(sandbox.run("openssl pkey -in server.key -pubout -out public.key"));
    succeeds(sandbox.run("openssl pkey -in server.key -aes128 -passout pass:secret -out encrypted.key"));
    for (options, message) in [
        ("-e %/server.pem -k %/public.key", "public.key (-k) contains a public key"),
        ("-e %/server.pem -k %/encrypted.key", "openssl pkey"),
        ("-e %/server.pem -k %/client.key", "is not the private key of the certificate"),
        ("-e %/server.key -k %/server.key", "server.key (-e) contains no valid certificate"),
        ("-e %/server.pem", "-e needs a private key"),
        ("-f %/ca.pem", "-f cannot verify clients without TLS"),
    ] {
        fails(sandbox.server_command(options).output().unwrap(), message);
    }
}

#[test]
fn quiet_mode_still_authenticates_audits_and_backs_off() {
    let sandbox = Sandbox::new();
    // The filter lets the test see the port.
    let server =
        Server::start(sandbox.server_command("-q -x secret").env("ELPIS_LOG", "elpis_tentacle_cli=info"));
    server.connect().request(PASS, "PASS OK\n").upload("p.data", "data");
    server.connect().send("SEND <p.data> SIZE 4\n").is_closed();
    for _ in 0..3 {
        server.connect().send("PASS ced33a2ae06e9cbf6a66fe376cef5ba2\n").is_closed();
    }
    let start = Instant::now();
    server.connect().request(PASS, "PASS OK\n");
    assert!(start.elapsed() >= Duration::from_millis(250));
    assert_eq!(server.stop().results(), [&["PASS wrong or missing password"; 4][..], &["SEND ok"]].concat());
}

#[test]
fn audits_the_peer_address_and_enforces_allowed_networks() {
    let sandbox = Sandbox::new();
    sandbox.write("a", "abc");
    let server = sandbox.server("--allow 127.0.0.4/31,::1");
    succeeds(sandbox.client(server.port, "-b 127.0.0.5 a"));
    server.connect().is_closed();
    let mut logs = server.stop();
    assert_eq!(logs.results(), ["CONNECT address not allowed", "SEND ok"]);
    assert!(logs.audit[0].as_object_mut().unwrap().remove("time").is_some());
    let expected = serde_json::json!({
        "peer": "127.0.0.5", "subject": null, "verified": false, "command": "SEND", "file": "a", "bytes": 3, "result": "ok",
    });
    assert_eq!(logs.audit[0], expected);
}

#[test]
fn peers_cannot_forge_log_lines() {
    let sandbox = Sandbox::new();
    for format in ["text", "json"] {
        let server = Server::start(sandbox.server_command("-V").env("ELPIS_LOG_FORMAT", format));
        server.connect().send("x\nforged\r\u{1b}[2J\n").is_closed();
        let log = server.stop().log;
        assert!(
            log.contains("forged") && !log.contains("\nforged") && !log.contains(['\r', '\u{1b}']),
            "{log}"
        );
        assert!(
            log.lines()
                .all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok() == (format == "json"))
        );
    }
}

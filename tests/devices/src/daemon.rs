//! Runs a server from Debian's packages with a given configuration.

use crate::process::{Process, free_port, poll, unpacked_tool};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// A running server.
#[derive(Debug)]
pub struct Daemon {
    /// Its port on 127.0.0.1.
    pub port: u16,
    /// The self-signed certificate for 127.0.0.1 that it uses for TLS, as PEM. It expires at the start of 2100.
    pub certificate: String,
    _process: Process,
    _directory: TempDir,
}

impl Daemon {
    /// Starts Net-SNMP's agent with the views and communities of Debian's configuration, and further lines.
    pub fn snmpd(lines: &str) -> Daemon {
        let stock = std::fs::read_to_string(unpacked_tool("snmpd/etc/snmp/snmpd.conf")).unwrap();
        let access: Vec<_> = stock
            .lines()
            .filter(|line| line.starts_with("view ") || line.starts_with("rocommunity "))
            .collect();
        let config =
            format!("agentaddress udp:127.0.0.1:PORT,tcp:127.0.0.1:PORT\n{}\n{lines}\n", access.join("\n"));
        Daemon::start("snmpd", "-f -r -Le -I -smux -C -c ./config", &config)
    }

    /// Starts a dnsmasq that has no upstream servers.
    pub fn dnsmasq(lines: &str) -> Daemon {
        let arguments = "-k -C config -a 127.0.0.1 -z -R -h --pid-file --log-facility=-";
        Daemon::start("dnsmasq", arguments, &format!("port=PORT\n{lines}\n"))
    }

    /// Starts the ACME server Pebble, whose directory is `/dir`. It resolves names at `dns_port`, validates every order
    /// at `http_port`, requires the external account `test` with `eab_key`, and issues certificates for a day.
    pub fn pebble(http_port: u16, dns_port: u16, eab_key: &str) -> Daemon {
        let config = format!(
            r#"{{"pebble": {{"listenAddress": "127.0.0.1:PORT", "certificate": "server.pem", "privateKey": "server.pem",
            "httpPort": {http_port}, "certificateValidityPeriod": 86400, "externalAccountBindingRequired": true,
            "externalAccountMACKeys": {{"test": "{eab_key}"}}}}}}"#
        );
        Daemon::start("pebble", &format!("-strict -config config -dnsserver 127.0.0.1:{dns_port}"), &config)
    }

    /// Starts Debian's Prometheus exporter for `service`. PostgreSQL's and MySQL's take their server from `data_source`.
    pub fn exporter(service: &str, arguments: &str, data_source: &str) -> Daemon {
        let arguments = format!("--web.listen-address=127.0.0.1:PORT {arguments}");
        Daemon::start_with(
            &format!("prometheus-{service}-exporter"),
            arguments.trim_end(),
            "",
            |command, _| {
                command.env("DATA_SOURCE_NAME", data_source);
            },
        )
    }

    /// Starts a Redis that saves nothing.
    pub fn redis() -> Daemon {
        Daemon::start("redis-server", "./config", "bind 127.0.0.1\nport PORT\nsave \"\"\nmaxmemory 100mb\n")
    }

    /// Starts a PostgreSQL whose user `postgres` needs no password.
    pub fn postgresql() -> Daemon {
        Daemon::start_with("postgresql", "", "", |command, port| {
            let script = format!(
                "cd \"$0\"/usr/lib/postgresql/*/bin && ./initdb --no-sync -A trust -U postgres -D \"$OLDPWD/data\" && \
                 exec ./postgres -D \"$OLDPWD/data\" -h 127.0.0.1 -p {port} -k ''"
            );
            // The server refuses to run as root.
            *command = Command::new("unshare");
            command
                .args(["--map-user=1", "--map-group=1", "sh", "-c", &script])
                .arg(unpacked_tool("postgresql"));
        })
    }

    /// Starts an nginx with one web server. `options` are those of its `listen` directive.
    pub fn web_server(options: &str, directives: &str) -> Daemon {
        let paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path tmp;"));
        Daemon::nginx("http", options, &format!("access_log off; {} {directives}", paths.concat()))
    }

    /// Starts an nginx with one SMTP or IMAP server, at which nobody can sign in.
    pub fn mail_server(options: &str, directives: &str) -> Daemon {
        Daemon::nginx("mail", options, &format!("auth_http unix:none; {directives}"))
    }

    fn nginx(block: &str, options: &str, directives: &str) -> Daemon {
        let config = format!(
            "load_module {}; daemon off; master_process off; pid pid; error_log stderr; events {{}} {block} {{ server {{ \
             listen 127.0.0.1:PORT {options}; ssl_certificate server.pem; ssl_certificate_key server.pem; {directives} }} }}",
            unpacked_tool("nginx-mail/usr/lib/nginx/modules/ngx_mail_module.so").display()
        );
        Daemon::start("nginx", "-e stderr -p . -c config", &config)
    }

    /// Starts a tool, and waits until it accepts TCP connections. `PORT` in its arguments and configuration stands for a free port.
    fn start(tool: &str, arguments: &str, config: &str) -> Daemon {
        Daemon::start_with(tool, arguments, config, |_, _| {})
    }

    fn start_with(
        tool: &str,
        arguments: &str,
        config: &str,
        adjust: impl FnOnce(&mut Command, u16),
    ) -> Daemon {
        let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
        let path = |name: &str| directory.path().join(name);
        let key = rcgen::KeyPair::generate().unwrap();
        let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        parameters.not_after = rcgen::date_time_ymd(2100, 1, 1);
        let certificate = parameters.self_signed(&key).unwrap().pem();
        std::fs::write(path("server.pem"), key.serialize_pem() + &certificate).unwrap();
        std::fs::write(path("config"), config.replace("PORT", &port.to_string())).unwrap();
        let (root, libraries) = (unpacked_tool(tool), format!("lib/{}-linux-gnu", std::env::consts::ARCH));
        let programs = root.join(if root.join("usr/sbin").exists() { "usr/sbin" } else { "usr/bin" });
        let mut command = Command::new(programs.join(tool));
        command.args(arguments.replace("PORT", &port.to_string()).split(' '));
        adjust(&mut command, port);
        let mut process = Process::spawn(
            command
                .env("LD_LIBRARY_PATH", format!("{0}/usr/{libraries}:{0}/{libraries}", root.display()))
                .env("SNMP_PERSISTENT_DIR", path("state"))
                .env("MIBS", "")
                // Pebble would otherwise delay, reject and skip steps at random.
                .env("PEBBLE_VA_NOSLEEP", "1")
                .env("PEBBLE_WFE_NONCEREJECT", "0")
                .env("PEBBLE_AUTHZREUSE", "0")
                .current_dir(directory.path())
                .stdout(Stdio::null())
                .stderr(std::fs::File::create(path("log")).unwrap()),
        );
        let is_ready = poll(|| match process.has_exited() {
            true => Some(false),
            false => TcpStream::connect(("127.0.0.1", port)).is_ok().then_some(true),
        });
        assert_eq!(is_ready, Some(true), "{tool}: {}", std::fs::read_to_string(path("log")).unwrap());
        Daemon { port, certificate, _process: process, _directory: directory }
    }
}

//! Options, their sources, startup errors and the server's process.

use crate::support::{FILTERS, PASS, Sandbox, Server, Wire, fails, logged_port, succeeds, wait_until};
use elpis_tentacle_cli::run_if_selected;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getsid};
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::ExitCode;

#[test]
fn released_command_lines_are_left_to_elpis() {
    let run = |line: &str| run_if_selected(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
    for line in [
        "elpis",
        "elpis status",
        "elpis tentacle-server --help",
        "elpis tentacle-server --password-file p --socket=s",
        "elpis --dir d tentacle-client send a",
        "elpis tentacle-client",
        "elpis tentacle-client --help",
        "elpis tentacle-client --dir d fetch a",
        "elpis tentacle-client send -h",
    ] {
        assert_eq!(run(line), None, "{line}");
    }
    for line in
        ["elpis tentacle-server -S install -Z", "elpis tentacle-client -q", "/usr/bin/tentacle_client -q"]
    {
        assert_eq!(run(line), Some(ExitCode::FAILURE), "{line}");
    }
}

#[test]
fn help_fails_only_under_the_original_names() {
    let sandbox = Sandbox::new();
    for (name, code) in [
        ("tentacle_server", 1),
        ("tentacle_client", 1),
        ("elpis-tentacle server", 0),
        ("elpis-tentacle client", 0),
    ] {
        let output = sandbox.run(&format!("%/{name} -h"));
        assert_eq!(output.status.code(), Some(code));
        assert!(output.stdout.starts_with(format!("Usage: {name} ").as_bytes()));
    }
}

#[test]
fn invalid_settings_are_startup_errors() {
    let sandbox = Sandbox::new();
    sandbox.write("typo", "TENTACLE_EXT:OPTS=\"-I -o\"\n");
    sandbox.write("command", "TENTACLE_EXT_OPTS=\"-x $(touch executed)\"\n");
    sandbox.write("unquoted", "TENTACLE_EXT_OPTS=-I -x secret\n");
    sandbox.write("equals", "password=secret\n");
    sandbox.write("empty", "\n");
    let running = sandbox.server("");
    for (options, message) in [
        ("-e cert.pem -k /key.pem", "path must be absolute: cert.pem"),
        ("-F typo", "TENTACLE_EXT:OPTS is misspelt; write TENTACLE_EXT_OPTS"),
        ("--defaults typo", "TENTACLE_EXT:OPTS is misspelt"),
        ("--defaults command", "write the value out"),
        ("--defaults unquoted", "quotation marks"),
        ("-F equals", "not an equals sign"),
        ("-F missing", "cannot read missing"),
        ("-s missing", "does not exist"),
        ("-ds missing", "does not exist"),
        ("-T", "--allow"),
        ("-w", "openssl pkey"),
        ("-z SSLv3", "no supported TLS version"),
        ("-q -c 0", "invalid value for -c"),
        ("-i (:x", "invalid value for -i"),
        ("--quota 1X", "invalid value for --quota"),
        ("--allow 127.0.0.1/33", "invalid network"),
        ("--password-file empty", "contains no password"),
        ("--audit-log missing/audit", "cannot open the audit log"),
        ("-l missing/log", "cannot open the log file"),
        ("surplus", "unexpected argument surplus"),
        ("-m", "-m needs a value"),
        (&format!("-p {}", running.port), "no other server uses the port"),
    ] {
        fails(sandbox.server_command(options).output().unwrap(), message);
    }
    fails(sandbox.server_command("").env("TENTACLE_EXT:OPTS", "-I").output().unwrap(), "misspelt");
    assert!(!sandbox.path("executed").exists());
}

#[test]
fn sources_apply_in_order_of_precedence() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "conf",
        "\u{feff}# comment\r\n  directory store  \r\nmax_size 1\r\npassword other\r\nport 1\r\noverwrite 1\r\ndaemon 1\r\n\
         block_size 16\r\nmystery 1\r\nssl_cipher AES256-SHA\r\nuse_libwrap 0\r\nlog_file\r\n",
    );
    sandbox.write(
        "init",
        format!(
            "#!/bin/sh\nPID=`pidof x`\nFILE='conf'\nTENTACLE_ADDR=\"127.0.0.1\"\nTENTACLE_PORT=0 # any\n\
             #TENTACLE_EXT:OPTS=\nexport TENTACLE_EXT_OPTS=\"{FILTERS};t$:text \\\n  -m 2 -F ${{FILE}}\"\nexit 1\n"
        ),
    );
    sandbox.write("password", "secret\n");
    let mut command =
        sandbox.command("%/elpis-tentacle server --foreground --defaults init --password-file password");
    let server = Server::start(command.env("TENTACLE_EXT_OPTS", " -m3\t-x wrong "));
    let mut wire = server.connect();
    wire.request(PASS, "PASS OK\n").upload("a.conf", "old").upload("a.conf", "new").upload("a.txt", "txt");
    wire.request("SEND <b> SIZE 4\n", "SEND ERR (file is too big)\n");
    assert_eq!([sandbox.read("store/conf/a.conf"), sandbox.read("store/text/a.txt")], ["new", "txt"]);
    let log = server.stop_with(Signal::SIGINT).log;
    for warning in
        ["line 8: ignoring block_size", "ignoring mystery", "ignoring -u", "overrides the setting max_size"]
    {
        assert!(log.contains(warning), "{log}");
    }
}

#[test]
fn listens_on_all_addresses_and_closes_idle_connections() {
    let sandbox = Sandbox::new();
    let server = sandbox.server("-a 0,0.0.0.0 -t 1 -r 0");
    server.connect().is_closed();
}

#[test]
fn all_addresses_include_ipv6() {
    std::net::TcpListener::bind("[::1]:0")
        .expect("this test needs IPv6; enable it on the loopback interface");
    let sandbox = Sandbox::new();
    let server = sandbox.server("-a 0,0.0.0.0");
    succeeds(sandbox.client(server.port, "-a ::1 -g"));
}

#[test]
fn detaches_once_it_is_listening() {
    struct Daemon(Pid);
    impl Drop for Daemon {
        fn drop(&mut self) {
            let _ = kill(self.0, Signal::SIGTERM);
        }
    }
    let sandbox = Sandbox::new();
    succeeds(sandbox.server_command("-d -l log").output().unwrap());
    let log = sandbox.read("log");
    let daemon = Daemon(Pid::from_raw(log.split_once("pid=").unwrap().1.trim().parse().unwrap()));
    assert_eq!(getsid(Some(daemon.0)), Ok(daemon.0));
    Wire::connect(log.lines().find_map(logged_port).unwrap()).upload("a", "a");
    assert_eq!(fs::metadata(sandbox.path("store/a")).unwrap().permissions().mode() & 0o007, 0);
    drop(daemon);
    wait_until(|| sandbox.read("log").contains("stopped"));
    assert!(sandbox.read("log").contains(r#""file":"a","bytes":1,"result":"ok""#));
}

//! The client's bytes, output and exit codes.

use crate::support::{PASS, Sandbox, against_mock, fails, succeeds};
use std::fs;

#[test]
fn sends_the_recorded_bytes_and_stops_at_the_first_failure() {
    let sandbox = Sandbox::new();
    sandbox.write("store/hello.data", "Hello, Tentacle!\n");
    sandbox.write("b", "b");
    let output = against_mock(&sandbox, "-vx secret store/hello.data b b", |wire| {
        wire.receives(PASS)
            .request("PASS OK\n", "SEND <hello.data> SIZE 17\n")
            .request("SEND OK\n", "Hello, Tentacle!\n");
        wire.request("SEND OK\n", "SEND <b> SIZE 1\n")
            .request("SEND ERR (file already exists)\n", "QUIT\n")
            .is_closed();
    });
    assert!(String::from_utf8_lossy(&output.stdout).contains("[log] Sent store/hello.data (17 bytes).\n"));
    fails(output, "[err] Server responded SEND ERR (file already exists).\n");
}

#[test]
fn fetches_with_the_recorded_bytes() {
    let sandbox = Sandbox::new();
    let output = against_mock(&sandbox, "-qg r2.txt nope more", |wire| {
        wire.receives("RECV <r2.txt>\n")
            .request("RECV SIZE 3\n", "RECV OK\n")
            .request("two", "RECV <nope>\n");
        wire.send("RECV ERR (file does not exist)\n").is_closed();
    });
    assert_eq!((output.status.code(), output.stderr.len()), (Some(1), 0));
    assert_eq!((sandbox.read("r2.txt").as_str(), sandbox.path("nope").exists()), ("two", false));
    succeeds(against_mock(&sandbox, "-g", |wire| wire.receives("QUIT\n").is_closed()));
}

#[test]
fn tunnels_through_a_proxy_that_splits_a_long_response() {
    let sandbox = Sandbox::new();
    sandbox.write("a", "a");
    succeeds(against_mock(&sandbox, "-p 44145 -y user:p@ss:w@127.0.0.1:$PORT a", |wire| {
        wire.receives(
            "CONNECT 127.0.0.1:44145 HTTP/1.0\r\nProxy-Authorization: Basic dXNlcjpwQHNzOnc=\r\n\r\n",
        );
        wire.dribble(&format!("HTTP/1.0 200 Connection established\r\nVia: {}\r\n\r\n", "x".repeat(2000)));
        wire.receives("SEND <a> SIZE 1\n").request("SEND OK\n", "a").request("SEND OK\n", "QUIT\n");
    }));
    let output = against_mock(&sandbox, "-a ::1 -p 44145 -y 127.0.0.1:$PORT a", |wire| {
        wire.receives("CONNECT [::1]:44145 HTTP/1.0\r\n\r\n").send("HTTP/1.0 403 Forbidden\r\n\r\n");
    });
    fails(output, "403 Forbidden");
}

#[test]
fn compresses_and_transfers_empty_files() {
    let sandbox = Sandbox::new();
    let server = sandbox.server("");
    sandbox.write("empty", "");
    sandbox.write("text", "text");
    succeeds(sandbox.client(server.port, "-z empty text"));
    for options in ["-g", "-gz"] {
        ["empty", "text"].iter().for_each(|name| fs::remove_file(sandbox.path(name)).unwrap());
        succeeds(sandbox.client(server.port, &format!("{options} empty text")));
        assert_eq!([sandbox.read("empty"), sandbox.read("text")], ["", "text"]);
    }
}

#[test]
fn invalid_arguments_send_nothing() {
    let sandbox = Sandbox::new();
    let server = sandbox.server("");
    sandbox.write("a", "a");
    for (arguments, message) in [
        ("", "[err] no files to send"),
        ("a missing", "cannot read missing"),
        ("a store", "store is not a regular file"),
        ("-c -e a a", "cannot be combined"),
        ("-k a a", "-k needs a certificate"),
        ("-w a", "openssl pkey"),
        ("-p 0 a", "invalid value for -p"),
        ("-y proxy a", "invalid value for -y"),
        ("-Z a", "unknown option -Z"),
    ] {
        fails(sandbox.client(server.port, arguments), message);
    }
    assert!(server.stop().audit.is_empty());
}

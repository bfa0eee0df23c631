//! Replays the client side of sessions that were recorded between Pandora FMS's programs.

use crate::support::{FILTERS, PASS, Sandbox, Server, succeeds, wait_until};

#[test]
fn uploads() {
    let sandbox = Sandbox::new();
    let (server, large) = (sandbox.server("-m 5000"), "x".repeat(5000));
    let mut wire = server.connect();
    wire.dribble("SEND <hello.data> SIZE 17\n").receives("SEND OK\n");
    wire.dribble("Hello, Tentacle!\n").receives("SEND OK\n").dribble("QUIT\n").is_closed();
    let mut wire = server.connect();
    wire.upload("b.data", &large).upload("c.data", "xxxxxxxxxx");
    wire.request("SEND <hello.data> SIZE 17\n", "SEND ERR (file already exists)\n");
    wire.request("SEND <m5001> SIZE 5001\n", "SEND ERR (file is too big)\n");
    wire.request("SEND <empty.data> SIZE 0\n", "SEND ERR (file is too big)\n");
    wire.request("SEND <bad+name.data> SIZE 1\n", "SEND ERR (invalid file name)\n");
    wire.request("ZSEND <bad+name.data> SIZE 195\n", "ZSEND ERR (invalid file name)\n");
    wire.request("SEND <long> SIZE 3\n", "SEND OK\n").request("abcQUIT\n", "SEND OK\n").is_closed();
    let stored = ["hello.data", "b.data", "long"].map(|name| sandbox.read(&format!("store/{name}")));
    assert_eq!(stored, ["Hello, Tentacle!\n", &large, "abc"]);
}

#[test]
fn downloads() {
    let (sandbox, large) = (Sandbox::new(), "r".repeat(3000));
    sandbox.write("store/r.txt", &large);
    sandbox.write("store/r2.txt", "two");
    let server = sandbox.server("-m 1000");
    let mut wire = server.connect();
    wire.request("RECV <r.txt>\n", "RECV SIZE 3000\n").request("RECV OK\n", &large);
    wire.request("RECV <r2.txt>\n", "RECV SIZE 3\n").request("RECV OK\n", "two");
    wire.request("RECV <nope>\n", "RECV ERR (file does not exist)\n");
    wire.request("RECV <bad+name.data>\n", "RECV ERR (file has an invalid file name)\n");
    wire.request("ZRECV <../x>\n", "ZRECV ERR (file has an invalid file name)\n");
    wire.upload("new1", "Z").send("QUIT\n").is_closed();
}

#[test]
fn a_declined_download_keeps_the_file_and_the_session() {
    let sandbox = Sandbox::new();
    sandbox.write("store/x", "12345");
    let server = sandbox.server("-I --audit-log audit");
    let mut wire = server.connect();
    for (verb, count) in [("RECV", 1), ("MV", 2)] {
        wire.request(&format!("{verb} <x>\n"), &format!("{verb} SIZE 5\n")).send(&format!("{verb} ERR\n"));
        wait_until(|| sandbox.read("audit").lines().count() == count);
    }
    wire.request("RECV <x>\n", "RECV SIZE 5\n").request("RECV OK\n", "12345");
}

#[test]
fn unknown_commands_close_the_session_silently() {
    let sandbox = Sandbox::new();
    let server = sandbox.server("");
    for line in
        ["quit\n", "QUIT\r\n", "\n", "SEND <a> SIZE -1\n", "RECV <x>\nQUIT\n", "LS <>\n", "MV <a>\n", PASS]
    {
        server.connect().send(line).is_closed();
    }
    server
        .connect()
        .request("SEND <a> SIZE 2000001\n", "SEND ERR (file is too big)\n")
        .request("SEND <a> SIZE 2000000\n", "SEND OK\n");
}

#[test]
fn filters_listing_and_moving_with_the_documented_options() {
    let sandbox = Sandbox::new();
    let server =
        Server::start(sandbox.server_command("").env("TENTACLE_EXT_OPTS", format!("{FILTERS} -I -o")));
    let mut wire = server.connect();
    wire.upload("q.conf", "old").upload("q.conf", "new");
    wire.request("LS <x.conf>\n", "LS SIZE 12\n").request("LS OK\n", ".\n..\nq.conf\n");
    for (name, directory) in
        [("a.md5", "md5"), ("a.conf.bak", "conf"), ("x.md5.conf", "conf"), ("c.zip", "collections")]
    {
        wire.upload(name, name);
        assert_eq!(sandbox.read(&format!("store/{directory}/{name}")), name);
    }
    for name in ["b.2.data", "has space", "empty", "link", ".hid", "not+listed"] {
        sandbox.write(&format!("store/{name}"), "");
    }
    wire.upload("a.1.data", "<agent_data/>\n");
    let listing = wire.request("LS <>\n", "LS SIZE 70\n").send("LS OK\n").read(70);
    let mut names: Vec<_> = listing.lines().collect();
    names.sort_unstable();
    assert_eq!(names.join("/"), "./../.hid/a.1.data/b.2.data/collections/conf/empty/has space/link/md5");
    wire.request("LS <*>\n", "LS ERR\n");
    wire.request("MV <a.1.data>\n", "MV SIZE 14\n").request("MV OK\n", "<agent_data/>\n");
    wire.request("MV <a.1.data>\n", "MV ERR\n").request("MV <collections>\n", "MV ERR\n");
    wire.request("MV <q.conf>\n", "MV SIZE 3\n").request("MV OK\n", "new");
    wire.request("MV <empty>\n", "MV SIZE 0\n").send("MV OK\n");
    wait_until(|| !sandbox.path("store/empty").exists());
    wire.send("QUIT\n").is_closed();
}

#[test]
fn archives_interoperate_with_python() {
    const SCRIPT: &str = r#"
import io, socket, sys, zipfile
class Unseekable(io.RawIOBase):
    data = b""
    def write(self, data):
        self.data += bytes(data)
        return len(data)
peer = socket.create_connection(("127.0.0.1", int(sys.argv[1])), 30).makefile("rwb")
def request(data):
    peer.write(data)
    peer.flush()
    return peer.readline().decode().strip()
for name, content in ((b"z", b"hello\n" * 100), (b"bomb", bytes(100000))):
    out = Unseekable()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("/any/name", content)
    print(request(b"ZSEND <%s> SIZE %d\n" % (name, len(out.data))), request(out.data))
size = int(request(b"ZRECV <z>\n").split()[2])
peer.write(b"ZRECV OK\n")
peer.flush()
archive = zipfile.ZipFile(io.BytesIO(peer.read(size)))
print(archive.namelist(), archive.read("z") == b"hello\n" * 100)
"#;
    let sandbox = Sandbox::new();
    let server = sandbox.server("-m1000");
    let output = sandbox.python(SCRIPT, &server.port.to_string());
    assert_eq!(output, "ZSEND OK ZSEND OK\nZSEND OK ZSEND ERR (file is too big)\n['z'] True\n");
}

#[test]
fn a_full_quota_rejects_files_until_one_is_fetched() {
    let sandbox = Sandbox::new();
    let server = sandbox.server("-Io --quota=8K");
    let mut wire = server.connect();
    wire.upload("a", "1")
        .upload("b", "2")
        .request("SEND <c> SIZE 1\n", "SEND ERR (disk quota exceeded on the server)\n");
    wire.request("MV <a>\n", "MV SIZE 1\n").request("MV OK\n", "1").upload("c", "3");
    assert!(server.stop().log.contains("raise --quota"));
}

#[test]
fn the_relay_has_its_own_password() {
    let sandbox = Sandbox::new();
    sandbox.write("password", "up stream\r\n");
    sandbox.write("a.data", "relayed");
    let upstream = sandbox.server("--password-file password");
    let relay = Server::start(&mut sandbox.command(&format!(
        "%/tentacle_server -a 127.0.0.1 -p 0 -x secret -b 127.0.0.1 -g {} --upstream-password-file password",
        upstream.port
    )));
    relay.connect().send("SEND <b> SIZE 1\n").is_closed();
    succeeds(sandbox.client(relay.port, "-x secret a.data"));
    assert_eq!(sandbox.read("store/a.data"), "relayed");
    assert_eq!(upstream.stop().results(), ["SEND ok"]);
}

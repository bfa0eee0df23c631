"""Creates what the demo cluster lacks. A scene whose picture is not a console page returns it as HTML."""

import base64
import html
import json
import re
import shlex
import socket
import socketserver
import subprocess
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The open ports of the hosts that discovery finds, from 127.2.8.1 on.
OFFICE = [[445, 3389], [22, 80], [631, 9100], [22, 25], [22]]
GREETINGS = {22: b"SSH-2.0-Example\r\n", 25: b"220 mail.example.org\r\n"}
SETUP = """
user add kim --role administrator
user add robin --role operator
user add sam --role operator --group 'Demo network'
user add alex --role viewer --group Demo
alert channel set Kim --to kim@example.org
alert channel set Robin --to robin@example.org
alert channel set 'Operations webhook' --to https://hooks.example.org/operations --fallback Kim
alert channel set 'On call' --to 'weekly 09:00: Kim, Robin'
downtime add --agent web-7 --for 2h --reason 'Replacing a power supply'
downtime add --agent 'db-*' --from 'tue 22:00' --for 90m --reason 'Database update'
downtime add --agent 'app-*' --every '1 03:00' --for 1h --reason 'Monthly patches'
incident open 'Orders are delayed' --priority high --owner kim --problem 'db-2/Disk used /' \
    --description 'Order confirmations arrive up to ten minutes late.'
incident note 1 'Old exports fill the disk of db-2. Moving them to the archive.'
incident set 1 --status in_progress
database sql-access set --enabled yes
database sql-access new-password
settings set --remote-access yes
"""
# Gives the status screen the files of an appliance, in a mount namespace of its own.
APPLIANCE = """mount -t tmpfs none /run; mount -t tmpfs none /var/lib
mkdir -p /run/elpis-setup /var/lib/elpis/console
ln -s "$2/run" /run/elpis
echo ELPIS_ADDRESS=192.0.2.11 >/run/elpis-setup/environment
echo '{"version": 1, "name": "n1"}' >/var/lib/elpis/identity.json
echo example-password >/var/lib/elpis/console/admin.password
cp "$2/console.crt" /var/lib/elpis/console
tmux="tmux -u -f /dev/null -S /run/tmux"
$tmux new-session -d -x 80 -y 24 env -u ELPIS_DEV_DIR "$1" appliance screen
trap '$tmux kill-server' EXIT
timeout 60 sh -c "until $tmux capture-pane -p | grep -q Running; do sleep 1; done"
$tmux capture-pane -peN"""
TERMINAL_STYLES = {"1": "font-weight:bold", "7": "background:#ddd;color:#111", "32": "color:#5d5", "33": "color:#fd5"}


def output(*command: str | Path, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, check=True, stdout=subprocess.PIPE, text=True).stdout


class OfficeService(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        port = self.request.getsockname()[1]
        with suppress(ConnectionError):  # A port probe disconnects at once.
            self.request.sendall(GREETINGS.get(port, b""))
            if self.request.recv(4096) and port == 80:
                self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


class Demo:
    def __init__(self, program: Path, directory: Path, scratch: Path, cleanup: ExitStack) -> None:
        self.program, self.directory, self.scratch, self.cleanup = program, directory, scratch, cleanup

    def elpis(self, command: str, stdin: str = "") -> str:
        return output(self.program, "--dir", self.directory, *shlex.split(command), stdin=stdin)

    def once(self, *commands: str) -> None:
        """Runs those commands that have not run on this cluster yet."""
        with open(self.directory / "screenshots.done", "a+") as log:
            log.seek(0)
            done = log.read().splitlines()
            for command in commands:
                if command and command not in done:
                    self.elpis(command)
                    print(command, file=log)

    def variables(self) -> dict[str, str]:
        env = dict(word.split("=", 1) for word in shlex.split(self.elpis("dev env")) if "=" in word)
        return env | {"port": json.loads((self.directory / "ports.json").read_text())["demo"]}

    def start(self, *command: str | Path, stream: int = subprocess.DEVNULL) -> None:
        process = self.cleanup.enter_context(subprocess.Popen(command, stdin=stream, stdout=stream, stderr=stream))
        self.cleanup.callback(process.terminate)

    def drill(self) -> None:
        self.once("cluster drill n3 --abrupt")

    def back_up(self) -> None:
        (self.directory / "backups").mkdir(exist_ok=True)
        self.once(
            f"backup key --out {self.directory}/backup.key",
            f"settings set --backup-destination {self.directory}/backups",
            "job run backup",
        )

    def scan(self) -> None:
        listeners = [(f"127.2.8.{host}", port) for host, ports in enumerate(OFFICE, 1) for port in ports]
        for listener in listeners:
            server = self.cleanup.enter_context(socketserver.ThreadingTCPServer(listener, OfficeService))
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self.cleanup.callback(server.shutdown)
        ports = ",".join(sorted({str(port) for _, port in listeners}))
        self.once(
            f"discovery add Office --network 127.2.8.1-5 --ports {ports} --group Demo --resolve-names no",
            "discovery run Office --wait",
        )

    def serve_terminal(self) -> None:
        login = self.scratch / "login"
        login.write_text("#!/bin/sh\nexec env -i TERM=xterm PS1='shop:~$ ' bash --norc +o history\n")
        login.chmod(0o700)
        listener = self.cleanup.enter_context(socket.create_server(("127.2.7.1", 23)))

        def serve() -> None:
            with listener.accept()[0] as client:
                self.start(HERE / "../../target/tools/telnetd/usr/sbin/telnetd", "-hE", login, stream=client.fileno())

        threading.Thread(target=serve, daemon=True).start()
        self.once("remote target set shop --protocol telnet --host 127.2.7.1")

    def preview_import(self) -> None:
        options = ["--no-defaults", f"--datadir={self.scratch}/db", "--user=root", "--skip-name-resolve"]
        path = self.scratch / "db.sock"
        output("mariadb-install-db", *options)
        self.start("mariadbd", *options, f"--socket={path}", "--bind-address=127.2.9.1")
        output("timeout", "60", "sh", "-c", 'until [ -S "$0" ]; do sleep 1; done', path)
        output("mariadb", "--no-defaults", "-S", path, stdin=(HERE / "pandora.sql").read_text())
        source = "mysql://reader@127.2.9.1/pandora?ssl-mode=disabled"
        self.elpis(f"import pandora --dry-run --from {source} --password-file -", stdin="example")

    def report_page(self) -> str:
        self.elpis(f"report generate 'Demo service report' --out {self.scratch}/report.pdf")
        page = subprocess.check_output(["pdftoppm", "-png", "-singlefile", "-r", "200", self.scratch / "report.pdf"])
        source = f"data:image/png;base64,{base64.b64encode(page).decode()}"
        return f'<body style="margin:0"><img width="100%" src="{source}">'

    def appliance_screen(self) -> str:
        screen = output("unshare", "--mount", "sh", "-ec", APPLIANCE, "sh", self.program, self.directory / "n1")
        page = '<body style="background:#111;color:#ddd;margin:16px"><pre style="font:18px/22px monospace;margin:0">'
        style = ""
        for codes, text in re.findall(r"(?:\x1b\[([\d;]*)m)?([^\x1b]*)", screen):
            for code in codes.replace("38;5;", "3").split(";"):
                style = "" if code == "0" else f"{style};{TERMINAL_STYLES.get(code, '')}"
            page += f'<span style="{style}">{html.escape(text)}</span>'
        return page

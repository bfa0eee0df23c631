"""An aiosmtpd server for the tests. Takes its options as JSON, prints its port, and exits when standard input closes.

Options: tls ("starttls" or "implicit") with certificate and key; password or token, which make authentication
mandatory; replies, which maps "STARTTLS", "MAIL", "DATA" or a recipient to an error ("drop" closes the
connection); smtputf8.
Accepted emails and login attempts are appended to the file `log` as JSON lines.
"""

import asyncio
import base64
import email
import email.policy
import json
import logging
import ssl
import sys
import warnings

from aiosmtpd.smtp import SMTP, AuthResult

OPTIONS = json.loads(sys.argv[1])
REPLIES = OPTIONS.get("replies", {})
MAX_CONNECTIONS = 3  # like Microsoft 365
connections = set()


def record(**fields):
    with open(OPTIONS["log"], "a") as log:
        print(json.dumps(fields), file=log)


class Server(SMTP):
    def connection_made(self, transport):
        connections.add(self)
        super().connection_made(transport)

    def connection_lost(self, error):
        connections.discard(self)
        super().connection_lost(error)

    async def smtp_STARTTLS(self, arg):
        await (self.push(REPLIES["STARTTLS"]) if "STARTTLS" in REPLIES else super().smtp_STARTTLS(arg))


class Handler:
    async def auth_XOAUTH2(self, server, args):
        fields = dict(field.split("=", 1) for field in base64.b64decode(args[1]).decode().split("\1") if field)
        record(login=fields["user"])
        if fields["auth"] == f"Bearer {OPTIONS.get('token')}":
            return AuthResult(success=True)
        await server.challenge_auth('{"status":"401"}')  # like Google
        return AuthResult(success=False, handled=False)

    async def handle_MAIL(self, server, session, envelope, address, options):
        if len(connections) > MAX_CONNECTIONS:
            return "432 4.3.2 Concurrent connections limit exceeded"
        if "MAIL" not in REPLIES:
            envelope.mail_from = address
        return REPLIES.get("MAIL", "250 OK")

    async def handle_RCPT(self, server, session, envelope, address, options):
        if address not in REPLIES:
            envelope.rcpt_tos.append(address)
        return REPLIES.get(address, "250 OK")

    async def handle_DATA(self, server, session, envelope):
        if REPLIES.get("DATA") == "drop":
            server.transport.abort()
        if "DATA" not in REPLIES:
            message = email.message_from_bytes(envelope.content, policy=email.policy.default)
            record(
                ehlo=session.host_name,
                sender=envelope.mail_from,
                recipients=envelope.rcpt_tos,
                headers={name: str(value) for name, value in message.items()},
                text=message.get_body("plain").get_content(),
                attachments={
                    part.get_filename(): part.get_payload(decode=True).decode("latin-1")
                    for part in message.iter_attachments()
                },
            )
        return REPLIES.get("DATA", "250 queued")


def authenticate(server, session, envelope, mechanism, data):
    record(login=data.login.decode())
    return AuthResult(success=data.password.decode() == OPTIONS.get("password"), handled=False)


async def main():
    context, tls = None, OPTIONS.get("tls")
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(OPTIONS["certificate"], OPTIONS["key"])
    loop = asyncio.get_running_loop()
    server = await loop.create_server(
        lambda: Server(
            Handler(),
            hostname="mail.test",
            tls_context=context if tls == "starttls" else None,
            authenticator=authenticate,
            auth_required="password" in OPTIONS or "token" in OPTIONS,
            auth_require_tls=tls == "starttls",
            enable_SMTPUTF8=OPTIONS.get("smtputf8", False),
        ),
        "127.0.0.1",
        0,
        ssl=context if tls == "implicit" else None,
    )
    print(server.sockets[0].getsockname()[1], flush=True)
    await loop.run_in_executor(None, sys.stdin.read)


logging.disable(logging.CRITICAL)
warnings.simplefilter("ignore")
asyncio.run(main())

"""The SNMP agents and the trap sender of the field cases."""

import json
import re
import socket
import struct
import threading

GET, RESPONSE, TRAP_V1, GET_BULK, TRAP_V2 = 0xA0, 0xA2, 0xA4, 0xA5, 0xA7
NUMBER_TAGS = {"int": 2, "counter32": 0x41, "gauge": 0x42, "ticks": 0x43, "counter64": 0x46}
NO_SUCH_INSTANCE, END_OF_MIB_VIEW = {"ber": "8100"}, {"ber": "8200"}


def tlv(tag, *parts):
    body = b"".join(parts)
    size = len(body)
    return bytes([tag]) + (bytes([size]) if size < 128 else b"\x82" + struct.pack(">H", size)) + body


def ber_values(body):
    """Yields (tag, content, full encoding) for each consecutive BER value."""
    while body:
        size, at = body[1], 2
        if size & 128:
            at += size & 127
            size = int.from_bytes(body[2:at], "big")
        yield body[0], body[at : at + size], body[: at + size]
        body = body[at + size :]


def encode_arc(arc, continuation=0):
    return (encode_arc(arc >> 7, 128) if arc > 127 else b"") + bytes([arc & 127 | continuation])


def encode(value):
    """Returns the BER encoding of an integer, a string, or {type: value}."""
    kind, value = next(iter(value.items())) if isinstance(value, dict) else (type(value).__name__, value)
    match kind:
        case "oid":
            first, second, *arcs = map(int, value.split("."))
            return tlv(6, *map(encode_arc, [40 * first + second, *arcs]))
        case "str" | "text" | "latin1":
            return tlv(4, str(value).encode("latin1" if kind == "latin1" else "utf-8"))
        case "bytes":
            return tlv(4, bytes.fromhex(value))
        case "float":
            return tlv(0x44, b"\x9f\x78\x04" + struct.pack(">f", value))
        case "ip":
            return tlv(0x40, socket.inet_aton(value))
        case "ber":
            return bytes.fromhex(value)
    return tlv(NUMBER_TAGS[kind], value.to_bytes(value.bit_length() // 8 + 1, "big", signed=True))


def encode_bindings(pairs):
    return tlv(0x30, *(tlv(0x30, name, encode(value)) for name, value in pairs))


def start_agent(look_up):
    """Starts an agent and returns its port. `look_up(name, count)` returns (name, value) pairs: the `count` that follow
    the name, or the object itself if `count` is 0."""
    listener = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    listener.bind(("127.0.0.1", 0))

    def respond():
        while True:
            request, peer = listener.recvfrom(4000)
            ((_, message, _),) = ber_values(request)
            (_, _, version), (_, _, community), (kind, pdu, _) = ber_values(message)
            (_, _, request_id), _, (_, repetitions, _), (_, bindings, _) = ber_values(pdu)
            count = {GET: 0, GET_BULK: int.from_bytes(repetitions, "big")}.get(kind, 1)
            names = [next(ber_values(binding))[2] for _, binding, _ in ber_values(bindings)]
            pairs = [pair for name in names for pair in look_up(name, count)]
            reply = tlv(RESPONSE, request_id, encode(0), encode(0), encode_bindings(pairs))
            listener.sendto(tlv(0x30, version, community, reply), peer)

    threading.Thread(target=respond, daemon=True).start()
    return listener.getsockname()[1]


def serve_snmp(step, _):
    """Starts an agent that returns one value for every object: text, bytes (hex) or an opaque float."""
    value = {kind: step[kind] for kind in ("text", "bytes", "float") if kind in step}
    return start_agent(lambda name, _: [(name, value)])


def serve_device(step, recording):
    """Starts an agent with `objects`. A list has one value for each GET, which is recorded, and its last one stays."""
    objects = {encode({"oid": oid}): value for oid, value in step["objects"].items()}
    order = lambda name: [(len(arc), arc) for arc in re.findall(rb"[\x80-\xff]*[\x00-\x7f]", name[2:])]

    def read(name, advance):
        value = objects.get(name, NO_SUCH_INSTANCE)
        if isinstance(value, list):
            value = value.pop(0) if advance and len(value) > 1 else value[0]
            recording.append(json.dumps(value))
        return name, value

    def look_up(name, count):
        if not count:
            return [read(name, True)]
        following = [read(other, False) for other in sorted(objects, key=order) if order(other) > order(name)]
        return [*following, (name, END_OF_MIB_VIEW)][:count]

    return start_agent(look_up)


def send_trap(step, receiver):
    """Sends a trap from the loopback address `source`: version 1 if it has an `agent_address`, otherwise 2c."""
    variables, uptime = step.get("variables", {}), {"ticks": 100}
    if "agent_address" in step:
        enterprise, specific = step["trap"].rsplit(".0.", 1)
        version, kind = 0, TRAP_V1
        fields = [{"oid": enterprise}, {"ip": step["agent_address"]}, 6, int(specific), uptime]
    else:
        version, kind, fields = 1, TRAP_V2, [1, 0, 0]
        variables = {"1.3.6.1.2.1.1.3.0": uptime, "1.3.6.1.6.3.1.1.4.1.0": {"oid": step["trap"]}} | variables
    bindings = encode_bindings((encode({"oid": oid}), value) for oid, value in variables.items())
    message = tlv(0x30, encode(version), encode("public"), tlv(kind, *map(encode, fields), bindings))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.bind((step["source"], 0))
        sender.sendto(message, (receiver[0], int(receiver[1])))

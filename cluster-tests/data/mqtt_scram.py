"""An MQTT 5 client that logs in with SCRAM and without a user name, publishes, and prints the broker's reason codes.

Arguments: PORT USER PASSWORD TOPIC...
"""

import socket
import sys

from scramp import ScramClient

METHOD = "SCRAM-SHA-256"
CONNECT, PUBLISH_QOS_1, AUTH = 0x10, 0x32, 0xF0

port, user, password, *topics = sys.argv[1:]
stream = socket.create_connection(("127.0.0.1", int(port)), timeout=20).makefile("rwb")


def text(value):
    return len(value.encode()).to_bytes(2, "big") + value.encode()


def with_length(data):
    high, low = divmod(len(data), 128)
    return bytes([low + 128, high] if high else [low]) + data


def properties(auth_data):
    return with_length(b"\x15" + text(METHOD) + b"\x16" + text(auth_data))


def auth_data(packet):
    after_method = packet.split(text(METHOD) + b"\x16")[1]
    return after_method[2 : 2 + int.from_bytes(after_method[:2], "big")].decode()


def send(kind, body):
    """Returns the body of the response."""
    stream.write(bytes([kind]) + with_length(body))
    stream.flush()
    _, length = stream.read(2)
    if length >= 128:
        length += 128 * (stream.read(1)[0] - 1)
    return stream.read(length)


scram = ScramClient([METHOD], user, password)
challenge = send(CONNECT, text("MQTT") + b"\x05\x02\x00\x3c" + properties(scram.get_client_first()) + text("scram"))
scram.set_server_first(auth_data(challenge))
connack = send(AUTH, b"\x18" + properties(scram.get_client_final()))
codes = [connack[1]]
if codes == [0]:
    scram.set_server_final(auth_data(connack))
    codes += [(send(PUBLISH_QOS_1, text(topic) + b"\x00\x01\x00") + b"\x00")[2] for topic in topics]
print(*codes)

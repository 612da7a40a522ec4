"""Calls Portcullis with stock grpcio, and goes on while one node is bad."""

import itertools
import json
import os
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

import grpc

Response = TypeVar("Response")

DEADLINE_SECONDS = 10.0
# An attempt that hangs leaves time for other nodes. Raise this for a slow backend.
ATTEMPT_SECONDS = 3.0
PAUSE_SECONDS = 0.1
TEMPORARY = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
}


def open_channel(endpoints: str, health_name: str) -> grpc.Channel:
    """Spreads calls over the nodes that are SERVING under this name."""
    config = json.loads(Path(__file__).with_name("service_config.json").read_text())
    config["healthCheckConfig"]["serviceName"] = health_name
    urls = [urlsplit(endpoint.strip()) for endpoint in endpoints.split(",")]
    if not all(url.hostname and url.port for url in urls):
        raise SystemExit("Write each endpoint like https://node1.example.com:7600.")
    options = [
        ("grpc.service_config", json.dumps(config)),
        # The certificate of every node must have this name.
        ("grpc.default_authority", os.getenv("PORTCULLIS_TLS_NAME", urls[0].netloc)),
        # Pings find a frozen node.
        ("grpc.keepalive_time_ms", 1000),
        ("grpc.keepalive_timeout_ms", 2000),
        ("grpc.http2.ping_timeout_ms", 2000),
        ("grpc.http2.max_pings_without_data", 0),
        # Despite its name, the first of these limits a handshake.
        ("grpc.min_reconnect_backoff_ms", 2000),
        ("grpc.max_reconnect_backoff_ms", 2000),
    ]
    # gRPC takes one DNS name with the addresses of all nodes, or a list of addresses.
    target = f"dns:///{urls[0].netloc}"
    if len(urls) > 1:
        nodes = [f"{socket.gethostbyname(str(u.hostname))}:{u.port}" for u in urls]
        target = "ipv4:" + ",".join(nodes)
    if all(url.scheme == "http" for url in urls):
        return grpc.insecure_channel(target, options)
    ca_file = os.getenv("PORTCULLIS_CA_FILE")
    ca = Path(ca_file).read_bytes() if ca_file else None
    return grpc.secure_channel(target, grpc.ssl_channel_credentials(ca), options)


class Cluster:
    """The nodes in PORTCULLIS_ENDPOINT. Threads can share it."""

    def __init__(self) -> None:
        key = os.getenv("PORTCULLIS_API_KEY")
        if not key:
            raise SystemExit("Set PORTCULLIS_API_KEY.")
        self.metadata = (("authorization", f"Bearer {key.strip()}"),)
        endpoints = os.getenv("PORTCULLIS_ENDPOINT", "http://127.0.0.1:7600")
        self.with_quorum = open_channel(endpoints, "portcullis.quorum")
        # Logins go on through this channel while no node has a quorum.
        self.any_node = open_channel(endpoints, "portcullis.v1.Login")

    def call(
        self,
        method: Callable[[grpc.Channel], Callable[..., Response]],
        request: object,
    ) -> Response:
        """Repeats a call until its deadline, so a write needs a request_id."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        channels = itertools.cycle([self.with_quorum, self.any_node])
        while True:
            send = method(next(channels))
            timeout = min(ATTEMPT_SECONDS, deadline - time.monotonic())
            try:
                return send(request, metadata=self.metadata, timeout=timeout)
            except grpc.RpcError as error:
                is_late = time.monotonic() + 2 * PAUSE_SECONDS > deadline
                if is_late or error.code() not in TEMPORARY:
                    raise
            time.sleep(PAUSE_SECONDS)

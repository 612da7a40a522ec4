"""Calls Portcullis with stock grpcio, and goes on while one node is bad."""

import json
import math
import os
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

import grpc

Response = TypeVar("Response")

DEADLINE_SECONDS = 10.0
# An attempt that hangs leaves time for other nodes. Raise this for a slow backend.
ATTEMPT_SECONDS = 3.0
PAUSE_SECONDS = 0.1
# After a failure, calls try the other nodes first for this time.
AVOID_SECONDS = 5.0
TEMPORARY = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
}


def open_channel(endpoint: str, health_name: str, is_only: bool) -> grpc.Channel:
    """The channel fails at once unless its node is SERVING under this name."""
    url = urlsplit(endpoint.strip())
    if not url.hostname or not url.port:
        raise SystemExit("Write each endpoint like https://node1.example.com:7600.")
    config = json.loads(Path(__file__).with_name("service_config.json").read_text())
    config["healthCheckConfig"]["serviceName"] = health_name
    options = [
        ("grpc.service_config", json.dumps(config)),
        # gRPC's own retries help only if one name has the addresses of all nodes.
        ("grpc.enable_retries", int(is_only)),
        # The certificate of the node must have this name.
        ("grpc.default_authority", os.getenv("PORTCULLIS_TLS_NAME", url.netloc)),
        # Pings find a frozen node.
        ("grpc.keepalive_time_ms", 1000),
        ("grpc.keepalive_timeout_ms", 2000),
        ("grpc.http2.ping_timeout_ms", 2000),
        ("grpc.http2.max_pings_without_data", 0),
        # Despite its name, the first of these limits a handshake.
        ("grpc.min_reconnect_backoff_ms", 2000),
        ("grpc.max_reconnect_backoff_ms", 2000),
        # gRPC resolves the name again after a failure, and so finds a moved node.
        ("grpc.dns_min_time_between_resolutions_ms", 1000),
    ]
    target = f"dns:///{url.netloc}"
    if url.scheme == "http":
        return grpc.insecure_channel(target, options)
    ca_file = os.getenv("PORTCULLIS_CA_FILE")
    ca = Path(ca_file).read_bytes() if ca_file else None
    return grpc.secure_channel(target, grpc.ssl_channel_credentials(ca), options)


@dataclass
class Node:
    channel: grpc.Channel
    failed_at: float = -math.inf

    def is_avoided(self) -> bool:
        return time.monotonic() < self.failed_at + AVOID_SECONDS


def open_nodes(endpoints: list[str], health_name: str) -> list[Node]:
    is_only = len(endpoints) == 1
    return [Node(open_channel(url, health_name, is_only)) for url in endpoints]


class Cluster:
    """The nodes in PORTCULLIS_ENDPOINT. Threads can share it."""

    def __init__(self) -> None:
        key = os.getenv("PORTCULLIS_API_KEY")
        if not key:
            raise SystemExit("Set PORTCULLIS_API_KEY.")
        self.metadata = (("authorization", f"Bearer {key.strip()}"),)
        endpoints = os.getenv("PORTCULLIS_ENDPOINT", "http://127.0.0.1:7600").split(",")
        self.with_quorum = open_nodes(endpoints, "portcullis.quorum")
        # Logins go on through these channels while no node has a quorum.
        self.without_quorum = open_nodes(endpoints, "portcullis.v1.Login")

    def nodes_to_try(self) -> Iterator[Node]:
        """Each call has its own random order, so its retry goes to another node."""
        while True:
            for nodes in (self.with_quorum, self.without_quorum):
                yield from sorted(random.sample(nodes, len(nodes)), key=Node.is_avoided)
                time.sleep(PAUSE_SECONDS)

    def call(
        self,
        method: Callable[[grpc.Channel], Callable[..., Response]],
        request: object,
    ) -> Response:
        """Repeats a call until its deadline, so a write needs a request_id."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        nodes = self.nodes_to_try()
        while True:
            node = next(nodes)
            send = method(node.channel)
            timeout = min(ATTEMPT_SECONDS, deadline - time.monotonic())
            try:
                return send(request, metadata=self.metadata, timeout=timeout)
            except grpc.RpcError as error:
                if error.code() not in TEMPORARY:
                    raise
                node.failed_at = time.monotonic()
                if time.monotonic() + 2 * PAUSE_SECONDS > deadline:
                    raise

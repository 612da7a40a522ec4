"""Calls the three hosts of the manual as a service would, and verifies their certificates strictly."""

import json
import os
import socket
import ssl
import urllib.request
from pathlib import Path

import grpc

HOSTS = [f"node{number}.example.com" for number in (1, 2, 3)]
SHARED_NAME = "auth.example.com"

# This is the default since Python 3.13.
strict = ssl.create_default_context(cafile="ca.pem")
strict.verify_flags |= ssl.VERIFY_X509_STRICT
for host in HOSTS:
    for port in (7600, 7602, 7603):
        for name in (host, SHARED_NAME):
            with socket.create_connection((host, port)) as connection:
                strict.wrap_socket(connection, server_hostname=name).close()
    for path in ("readyz?quorum", "metrics", "login"):
        request = urllib.request.Request(f"https://{host}:7602/{path}", headers={"Host": SHARED_NAME})
        urllib.request.urlopen(request, context=strict).close()

messages, services = grpc.protos_and_services("portcullis/v1/login.proto")
config = {"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": "portcullis.quorum"}}
channel = grpc.secure_channel(
    "ipv4:" + ",".join(f"{socket.gethostbyname(host)}:7600" for host in HOSTS),
    grpc.ssl_channel_credentials(Path("ca.pem").read_bytes()),
    [("grpc.service_config", json.dumps(config)), ("grpc.default_authority", SHARED_NAME)],
    compression=grpc.Compression.Gzip,
)
login = messages.AuthenticateRequest(username="meter-001", password=b"secret-001")
metadata = [("authorization", f"Bearer {os.environ['PORTCULLIS_API_KEY']}")]
nodes = set()
for _ in range(1000):
    response = services.LoginStub(channel).Authenticate(login, metadata=metadata, timeout=30, wait_for_ready=True)
    assert response.decision == messages.ALLOW, response
    nodes.add(str(response.node))
    if len(nodes) == len(HOSTS):
        break
print(f"nodes {', '.join(sorted(nodes))} have allowed the login")

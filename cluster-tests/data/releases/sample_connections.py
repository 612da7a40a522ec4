"""Logs clients in as brokers do, and records what the node answers about them after a restart."""

import json
from dataclasses import asdict, dataclass, field
from typing import Any

from sample_node import Node, token

TOPICS = ["own", "data", "site/west", "open", "other"]
QUEUE = {"vhost": "/", "resource": "queue", "name": "amq.gen-sample"}
ADDRESS = "192.0.2.7"


@dataclass
class Client:
    name: str
    username: str
    password: str
    namespace: str = ""
    listener: str = ""
    # What each broker keeps with the connection.
    session: str = ""
    ticket: str = ""

    def names(self, broker: str) -> dict[str, Any]:
        client_id = f"{broker} {self.name}"
        return {"username": self.username, "client_id": client_id, "namespace": self.namespace, "peer_host": ADDRESS}


@dataclass
class Request:
    name: str
    path: str
    body: dict[str, Any]
    # The place of the answer in the response, as a JSON pointer. Without it, the answer is the whole text.
    pointer: str | None
    headers: dict[str, str] = field(default_factory=dict)


def each_kind_of_client() -> list[Client]:
    own = [{"permission": "allow", "action": "publish", "topic": "own", "qos": [0, 1]}]
    own.append({"permission": "allow", "action": "publish", "topic": "site/${client_attrs.site}"})
    claims = {"exp": 7_000_000_000, "acl": own, "client_attrs": {"site": "west", "groups": "sensors"}}
    # The rules of this token do not fit into a ticket.
    many = [{"permission": "deny", "action": "all", "topic": f"{number}/{'x' * 500}"} for number in range(16)]
    return [
        Client("superuser", "ada", "lovelace"),
        Client("tenant", "ada", "acme", namespace="acme"),
        Client("replaced password", "replaced", "old"),
        Client("token", "token", token(claims | {"sub": "holder"})),
        Client("token without subject", "token", token(claims)),
        Client("long token", "token", token(claims | {"sub": "long", "acl": many + own})),
        Client("guest", "", "", listener="tcp:guests"),
    ]


class Brokers:
    """Mosquitto and EMQX keep tickets. For VerneMQ and RabbitMQ, the node saves the logins."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.clients = each_kind_of_client()
        limits = ["--role", "client", "--expires", "36500d"]
        self.key: str = node.documents("operator", "create", "brokers", *limits)[0]["apiKey"]

    def send(self, request: Request) -> Any:
        request.headers["x-portcullis-key"] = self.key
        text = self.node.ask(request.path, request.headers, request.body)
        if request.pointer is None:
            return text
        answer = json.loads(text)
        for step in request.pointer.split("/")[1:]:
            answer = answer[step]
        return answer

    def connect_clients(self) -> None:
        self.node.run("user", "create", "replaced", "--password-stdin", "--group", "sensors", text="old")
        self.node.run("rules", "set", "--namespace", "acme", "allow publish own")
        for client in self.clients:
            self.connect(client)
        self.node.run("user", "update", "replaced", "--password-stdin", text="new")
        self.send(queue_request("declaration", self.clients[3], "configure"))
        self.send(login_request("first login", "known", "late"))

    def connect(self, client: Client) -> None:
        login = {"password": client.password, "listener": client.listener, "mountpoint": client.listener}
        client.session = self.send(Request("", "/mosquitto/login", client.names("mosquitto") | login, "/session"))
        ticket = "/client_attrs/portcullis"
        client.ticket = self.send(Request("", "/emqx/authenticate", client.names("emqx") | login, ticket))
        hook = {"vernemq-hook": "auth_on_register"}
        self.send(Request("", "/vernemq", client.names("vernemq") | login, "/result", hook))
        self.send(Request("", "/rabbitmq/user", client.names("rabbitmq") | login, None))

    def record(self) -> dict[str, Any]:
        requests = [request for client in self.clients for topic in TOPICS for request in questions(client, topic)]
        requests.append(queue_request("rabbitmq: the owner reads its queue", self.clients[3], "read"))
        requests.append(queue_request("rabbitmq: another client reads that queue", self.clients[4], "read"))
        connected = [mosquitto_names(client) for client in self.clients]
        poll = {"clients": connected}
        requests.append(Request("mosquitto: who is revoked", "/mosquitto/revocations", poll, "/revoked"))

        # These guesses lock the name, except for the clients that the node knows.
        requests += [login_request(f"guess {number}", "attacker", f"guess {number}") for number in range(4)]
        requests.append(login_request("a known client logs in", "known", "late"))
        recorded = []
        for request in requests:
            answer = self.send(request)
            recorded.append(asdict(request) | {"answer": answer})
        return {"requests": recorded}


def mosquitto_names(client: Client) -> dict[str, Any]:
    return client.names("mosquitto") | {"listener": client.listener, "session": client.session}


def questions(client: Client, topic: str) -> list[Request]:
    name = f"{client.name} publishes to {topic}"
    access = {"action": "publish", "topic": topic, "qos": 1}
    emqx = client.names("emqx") | access | {"listener": client.listener, "ticket": client.ticket}
    vernemq = client.names("vernemq") | access | {"mountpoint": client.listener}
    routing = {"vhost": "/", "name": "amq.topic", "permission": "write", "routing_key": topic.replace("/", ".")}
    return [
        Request(f"mosquitto: {name}", "/mosquitto/authorize", mosquitto_names(client) | access, "/result"),
        Request(f"emqx: {name}", "/emqx/authorize", emqx, "/result"),
        Request(f"vernemq: {name}", "/vernemq", vernemq, "/result", {"vernemq-hook": "auth_on_publish"}),
        Request(f"rabbitmq: {name}", "/rabbitmq/topic", client.names("rabbitmq") | routing, None),
    ]


def queue_request(name: str, client: Client, permission: str) -> Request:
    return Request(name, "/rabbitmq/resource", client.names("rabbitmq") | QUEUE | {"permission": permission}, None)


def login_request(name: str, client_id: str, password: str) -> Request:
    address = ADDRESS if client_id == "known" else "198.51.100.9"
    body = {"username": "late", "password": password, "client_id": client_id, "peer_host": address}
    return Request(name, "/mosquitto/login", body, "/result")

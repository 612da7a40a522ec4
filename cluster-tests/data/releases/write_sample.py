"""Writes the test data of a stored format with the program of its release.

Usage: python3 write_sample.py PROGRAM FOLDER
"""

import base64
import hashlib
import hmac
import http.client
import json
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

BUILT_IN = "password_based:built_in_database"
ACCOUNT = ("ann", "a long sample password")
JWT_SECRET = "the secret of the sample, which protects nothing"
# Of the password "U*U", from crypt(3).
BCRYPT = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
# Fields of the output that depend on the time or on the node that answers.
VARYING = {"lastUsedAt", "warnings", "staleness", "node", "sessions", "nextPageToken", "lastLogin", "oldPasswordUntil"}


def free_address() -> str:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{listener.getsockname()[1]}"


def wait_for(condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + 60
    cause: Exception | None = None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (RuntimeError, OSError) as error:
            cause = error
        time.sleep(0.5)
    raise TimeoutError("the condition did not hold") from cause


class Node:
    def __init__(self, program: str, folder: Path, is_founder: bool) -> None:
        self.program, self.folder, self.data = program, folder, folder / "data"
        self.addresses = {port: free_address() for port in ["api", "peer", "http", "adapters"]}
        self.key = ""
        self.process: subprocess.Popen[bytes] | None = None
        folder.mkdir()
        config = [f'[node]\ndata_dir = "{self.data}"\nmin_free_bytes = 0']
        config += [f'[{port}]\nlisten = "{address}"' for port, address in self.addresses.items()]
        if is_founder:
            (folder / "secret").write_text("5a" * 32)
            config.append(f'[cluster]\nsecret_file = "{folder / "secret"}"')
            config.append(f'initial_nodes = {{ 1 = "{self.addresses["peer"]}" }}')
        (folder / "node.toml").write_text("\n".join(config))

    def start(self, *arguments: str) -> None:
        with (self.folder / "node.log").open("a") as log:
            command = [self.program, "serve", "--config", str(self.folder / "node.toml"), *arguments]
            self.process = subprocess.Popen(command, stderr=log)

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()

    def run(self, *arguments: str, text: str = "") -> str:
        variables = {"PORTCULLIS_ENDPOINT": f"http://{self.addresses['api']}", "PORTCULLIS_API_KEY": self.key}
        command = [self.program, *arguments]
        done = subprocess.run(command, input=text, env=variables, capture_output=True, text=True, check=False)
        # A denial is an answer.
        if done.returncode != 0 and not (done.stdout and {"login", "authorize"} & set(arguments)):
            raise RuntimeError(f"{arguments}: {done.stderr}")
        return done.stdout

    def documents(self, *arguments: str, text: str = "") -> list[Any]:
        output, documents = self.run("--output", "json", *arguments, text=text).strip(), []
        while output:
            document, end = json.JSONDecoder().raw_decode(output)
            documents.append(document)
            output = output[end:].lstrip()
        return documents

    def add_authenticator(self, authenticator: dict[str, Any]) -> None:
        file = self.folder / "authenticator.json"
        file.write_text(json.dumps(authenticator))
        self.run("authenticator", "create", "--no-test", "-f", str(file))

    def post(self, path: str, fields: dict[str, str], cookie: str = "") -> str:
        """Sends a form of the dashboard, and returns the cookies."""
        connection = http.client.HTTPConnection(self.addresses["http"])
        headers = {"sec-fetch-site": "same-origin", "cookie": cookie}
        headers["content-type"] = "application/x-www-form-urlencoded"
        connection.request("POST", path, urllib.parse.urlencode(fields), headers)
        response = connection.getresponse()
        if response.status != 303:
            raise RuntimeError(f"{path}: {response.status}")
        return "; ".join(value.split(";")[0] for value in response.headers.get_all("set-cookie", []))


def token(claims: dict[str, Any]) -> str:
    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "HS256"}, claims])
    return f"{signed}.{encode(hmac.digest(JWT_SECRET.encode(), signed.encode(), 'sha256'))}"


def add_authenticators(node: Node) -> None:
    (node.data / "bootstrap").mkdir()
    (node.data / "bootstrap/first.csv").write_text("user_id,password\nfirst,from the file\n")
    algorithm = {"name": "sha256", "salt_position": "prefix"}
    built_in = {"mechanism": "password_based", "backend": "built_in_database", "password_hash_algorithm": algorithm}
    node.add_authenticator(built_in | {"bootstrap_file": "first.csv", "bootstrap_type": "plain"})
    node.add_authenticator(built_in | {"chain": "tcp:office", "user_id_type": "clientid"})
    node.add_authenticator({"mechanism": "scram", "backend": "built_in_database"})
    jwt = {"mechanism": "jwt", "algorithm": "hmac-based", "secret": JWT_SECRET}
    node.add_authenticator(jwt | {"precondition": "username == 'token'"})
    node.run("authenticator", "move", "jwt", "front")
    # No server listens on this port.
    remote = {"mechanism": "password_based", "chain": "tcp:remote"}
    request = {"method": "post", "url": "http://127.0.0.1:1/", "body": {"username": "${username}"}}
    node.add_authenticator(remote | {"backend": "http", "cache": {"enable": True}} | request)
    query = "SELECT password_hash FROM users WHERE name = ${username}"
    database = {"server": "127.0.0.1:1", "database": "mqtt", "username": "reader", "password": "sample", "query": query}
    node.add_authenticator(remote | {"backend": "postgresql", "enable": False} | database)
    wait_for(lambda: node.run("user", "get", "first"))


def remove_a_compromised_node(node: Node, second: Node) -> None:
    """Leaves a retired node, a revoked shared secret, and new keys."""
    (second.folder / "token").write_text(node.run("cluster", "join-token"))
    second.start("--join", node.addresses["peer"], "--join-token-file", str(second.folder / "token"))
    second.key = node.key
    wait_for(lambda: second.run("status", "--wait", "5s"))
    wait_for(lambda: node.run("--output", "json", "cluster", "remove", "2", "--compromised"))
    second.stop()
    wait_for(lambda: "all records use the newest data key" in (node.folder / "node.log").read_text())


def add_a_fleet(node: Node) -> None:
    """Writes the records that format 2 has added."""
    node.run("user", "create", "tied", "--password-stdin", "--client-id", "tied-1", "--group", "sensors", text="old")
    node.run("user", "rotate", "tied", "--password-stdin", "--overlap", "366d", text="tied")
    node.run("user", "create", "ada", "--namespace", "acme", "--password-stdin", text="acme")
    node.run("rules", "set", "--username", "token", "deny all secret")
    node.run("ban", "add", "--username", "eve", "--address", "203.0.113.0/24", "--reason", "stolen")
    (node.folder / "groups.yaml").write_text("groups: {sensors: [allow publish data]}")
    node.run("apply", "-f", str(node.folder / "groups.yaml"))
    node.run("rules", "set", "--namespace", "gone", "allow all gone/#")
    node.run("namespace", "delete", "gone", "--yes")


def add_tickets(node: Node) -> None:
    """Writes the fields and records that format 3 has added."""
    node.run("authenticator", "purge-cache", "jwt")
    node.run("rules", "set", "--chain", "tcp:office", "--forgotten", "deny", "--client-id-prefix", "${namespace}/")


def fill(node: Node, second: Node) -> list[str]:
    """Writes every kind of record. Returns API keys of clients."""
    add_authenticators(node)
    ada = ["--superuser", "--scram", "--attribute", "site=nörth", "--expires-at", "2200-01-01T00:00:00Z"]
    node.run("user", "create", "ada", "--password-stdin", *ada, text="lovelace")
    node.run("user", "create", "zoë m", "--password-stdin", "--rule", "deny publish devices/#", text="zwei drei")
    node.run("user", "create", "off", "--password-stdin", "--disabled", text="off")
    node.run("user", "create", "argon", "--password-stdin", "--algorithm", "argon2id", text="slow")
    node.run("user", "create", "sensor", "--password-stdin", "--chain", "tcp:office", text="office")
    digest = hashlib.sha256(b"saltdigest").hexdigest()
    rows = f"user_id,password_hash,salt\ndigest,{digest},salt\nblowfish,{BCRYPT},\ngone,{digest},salt\n"
    node.run("user", "import", "-", "--format", "csv", text=rows)
    node.run("operator", "account", "create", ACCOUNT[0], "--role", "admin", "--password-stdin", text=ACCOUNT[1])
    limits = ["--role", "client", "--expires", "36500d"]
    broker = node.documents("operator", "create", "broker", *limits, "--from", "127.0.0.0/8")[0]
    node.run("operator", "create", "proxy", *limits, "--adapter", "envoy", "--certificate-sha256", "ab" * 32)
    node.run("rules", "set", "allow all devices/${username}/#")
    node.run("settings", "set", "--no-authenticator", "deny", "--max-staleness", "10m")
    node.run("cluster", "finalise")
    add_a_fleet(node)
    add_tickets(node)
    remove_a_compromised_node(node, second)
    node.run("cluster", "snapshot")

    node.run("user", "create", "late", "--password-stdin", text="old")
    node.run("user", "update", "late", "--password-stdin", text="late")
    node.run("rules", "set", "deny subscribe secret/#", "allow all devices/${username}/#", "--no-match", "deny")
    node.run("settings", "set", "--detailed-reasons", "true", "--session-lifetime", "24h")
    rotated = node.documents("operator", "rotate", broker["operator"]["id"], "--expires", "36500d")[0]
    session = node.post("/login", {"username": ACCOUNT[0], "password": ACCOUNT[1]})
    node.post(f"/authenticators/{BUILT_IN}/users/gone/delete", {}, session)
    return [rotated["apiKey"]]


def without_varying(value: Any) -> Any:
    if isinstance(value, list):
        return [without_varying(item) for item in value]
    if isinstance(value, dict):
        return {name: without_varying(item) for name, item in value.items() if name not in VARYING}
    return value


def record(node: Node, client_keys: list[str]) -> list[dict[str, Any]]:
    """Runs the commands that later releases must answer alike."""
    lists = [
        "user list",
        "user list --authenticator scram:built_in_database",
        "user list --chain tcp:office",
        "authenticator list",
        "authenticator history jwt",
        "operator list",
        "operator account list",
        "user list --namespace acme",
        "ban list",
        "rules list",
        "rules get",
        "rules get --chain tcp:office",
        "rules history",
        "settings get",
        "settings history",
        "audit changes --limit 1000",
        "audit list --actor ann",
    ]
    reads = [(command.split(), "") for command in lists]
    passwords = {"ada": "lovelace", "zoë m": "zwei drei", "off": "off", "argon": "slow", "first": "from the file"}
    passwords |= {"digest": "digest", "blowfish": "U*U", "gone": "digest", "late": "late"}
    passwords["tied"] = "tied"
    passwords["token"] = token({"exp": 7_000_000_000})
    login = ["login", "--password-stdin", "--username"]
    reads += [([*login, name], password) for name, password in passwords.items()]
    reads += [([*login, "late"], "old"), ([*login, "ada", "--scram", "sha256"], "lovelace")]
    reads.append(([*login, "any", "--client-id", "sensor", "--listener", "tcp:office"], "office"))
    reads += [(["--api-key", key, *login, "ada"], "lovelace") for key in client_keys]
    for name in ["late", "zoë m"]:
        reads.append((["authorize", "--username", name, "publish", f"devices/{name}/state", "other"], ""))
    recorded = []
    for arguments, text in reads:
        output = without_varying(node.documents(*arguments, text=text))
        for document in output:
            # The revision of the node, the ticket that has it too, and the random signature of a SCRAM exchange.
            for name in ["revision", "ticket", "authData"]:
                document.pop(name, None)
        needs_folder = arguments[:2] == ["audit", "list"]
        recorded.append({"arguments": arguments, "input": text, "output": output, "needs_folder": needs_folder})
    return recorded


def without_owner(file: tarfile.TarInfo) -> tarfile.TarInfo | None:
    file.uid, file.gid, file.uname, file.gname = 0, 0, "", ""
    return None if file.name.endswith("/reserve") else file


def write_sample(node: Node, second: Node, output: Path) -> None:
    node.start()
    node.key = wait_for((node.data / "first-admin.key").read_text).strip()
    wait_for(lambda: node.run("status", "--wait", "5s"))
    client_keys = fill(node, second)
    # A node writes who has logged in when it stops. So the second time changes nothing.
    record(node, client_keys)
    node.stop()
    node.start()
    wait_for(lambda: node.run("status", "--wait", "5s"))
    reads = record(node, client_keys)
    status = node.documents("cluster", "status")[0]["nodes"][0]
    node.stop()
    with tarfile.open(output / "data.tar.gz", "w:gz") as archive:
        archive.add(node.data, ".", filter=without_owner)
    expected = {"revision": int(status["appliedIndex"]), "state_hash": status["stateHash"], "account": ACCOUNT}
    text = json.dumps(expected | {"reads": reads}, indent=1, ensure_ascii=False)
    (output / "expected.json").write_text(text + "\n")
    (output / "admin-key").write_text(node.key + "\n")
    # A backup writes a snapshot. The folder must have a log after its own.
    node.start()
    wait_for(lambda: node.run("status", "--wait", "5s"))
    node.run("cluster", "backup", str(output / "backup.snap"))
    (output / "root-key").write_text(node.run("cluster", "export-root-key"))


def main() -> None:
    program, output = sys.argv[1:]
    if Path(output).exists():
        sys.exit(f"{output} exists. The sample of a release is never written again: name a new folder.")
    Path(output).mkdir(parents=True)
    with tempfile.TemporaryDirectory() as folder:
        node, second = (Node(program, Path(folder) / name, name == "first") for name in ["first", "second"])
        try:
            write_sample(node, second, Path(output))
        finally:
            node.stop()
            second.stop()


if __name__ == "__main__":
    main()

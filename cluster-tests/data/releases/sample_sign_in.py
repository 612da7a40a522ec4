"""Gives a sample the ways to sign in that format 4 has added: invitations, a second factor and single sign-on."""

import base64
import hmac
import html
import http.client
import json
import re
import subprocess
import time
import urllib.parse
from pathlib import Path
from typing import Any

from sample_node import Node, free_address, wait_for

PASSWORD = "another long sample password"
VAULT = Path(__file__).resolve().parents[3] / "target/tests-conda/vault/bin/vault"
PROVIDER = "identity/oidc/provider/sample"
PROVIDER_ADMIN = "chief"


def text_in(page: str, pattern: str) -> str:
    found = re.search(pattern, page)
    if found is None:
        raise RuntimeError(f"the page lacks {pattern}")
    return html.unescape(found[1])


def current_code(secret: bytes) -> str:
    """Computes the code of an authenticator app (RFC 6238)."""
    mac = hmac.digest(secret, (int(time.time()) // 30).to_bytes(8, "big"), "sha1")
    number = int.from_bytes(mac[mac[-1] & 15 :][:4], "big") & 0x7FFFFFFF
    return f"{number % 10**6:06}"


def add_second_factor(node: Node, name: str) -> dict[str, str]:
    """Creates an account that has used one recovery code. Returns what a later sign-in needs."""
    node.run("operator", "account", "create", name, "--role", "editor", "--password-stdin", text=PASSWORD)
    login = {"username": name, "password": PASSWORD}
    session = node.post("/login", login)
    form = node.page("/account/second-factor", None, session).body
    secret = base64.b32decode(text_in(form, r'id="key">([^<]+)'))
    enrolment = text_in(form, r'name="enrolment" value="([^"]+)')
    fields = {"enrolment": enrolment, "code": current_code(secret), "password": PASSWORD}
    codes = text_in(node.page("/account/second-factor", fields, session).body, r'id="codes">([^<]+)').split("\n")

    question = node.page("/login", login)
    ticket = text_in(question.body, r'name="ticket" value="([^"]+)')
    node.page("/login/code", {"ticket": ticket, "code": current_code(b"another secret")}, question.cookies)
    node.post("/login/code", {"ticket": ticket, "code": codes[0]}, question.cookies)
    return login | {"secret": secret.hex(), "used_code": codes[0], "unused_code": codes[1]}


class Vault:
    """A real OpenID provider. `cluster-tests/install --all` installs it."""

    def __init__(self) -> None:
        self.address = free_address()
        options = ["-dev", "-dev-no-store-token", "-dev-root-token-id=root", f"-dev-listen-address={self.address}"]
        command = [str(VAULT), "server", *options]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def call(self, path: str, body: dict[str, Any] | None = None, token: str = "root") -> Any:
        connection = http.client.HTTPConnection(self.address)
        headers = {"X-Vault-Token": token}
        if body is None:
            connection.request("GET", f"/v1/{path}", None, headers)
        else:
            connection.request("POST", f"/v1/{path}", json.dumps(body), headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise RuntimeError(f"{path}: {response.status}")
        return json.loads(response.read() or "null")

    def become_provider_of(self, node: Node) -> None:
        wait_for(lambda: self.call("sys/mounts/secret"))
        dashboard = f"http://{node.addresses['http']}"
        self.call("sys/auth/userpass", {"type": "userpass"})
        claims = '{"preferred_username": {{identity.entity.name}}, "team": "operations"}'
        self.call("identity/oidc/scope/profile", {"template": claims})
        registration = {"redirect_uris": [f"{dashboard}/login/callback"], "assignments": ["allow_all"]}
        self.call("identity/oidc/client/sample", registration)
        client = self.call("identity/oidc/client/sample")["data"]
        origin = f"http://{self.address}"
        self.call(PROVIDER, {"issuer": origin, "allowed_client_ids": ["*"], "scopes_supported": ["profile"]})
        settings = {
            "name": "Vault",
            "issuer": f"{origin}/v1/{PROVIDER}",
            "client_id": client["client_id"],
            "client_secret": client["client_secret"],
            "dashboard_url": dashboard,
            "roles": [f"admin if preferred_username = {PROVIDER_ADMIN}", "viewer in acme if team = operations"],
        }
        file = node.folder / "provider.json"
        file.write_text(json.dumps(settings))
        node.run("operator", "sign-in", "set", "--file", str(file))

    def sign_in(self, node: Node, name: str) -> str:
        """Returns the cookies of the session."""
        self.call(f"auth/userpass/users/{name}", {"password": PASSWORD})
        person = self.call(f"auth/userpass/login/{name}", {"password": PASSWORD})["auth"]
        self.call(f"identity/entity/id/{person['entity_id']}", {"name": name})
        start = node.page("/login/provider", None)
        query = urllib.parse.urlsplit(start.location).query
        grant = self.call(f"{PROVIDER}/authorize?{query}", token=person["client_token"])
        end = node.page(f"/login/callback?{urllib.parse.urlencode(grant)}", None, start.cookies)
        if "session=" not in end.cookies:
            raise RuntimeError(f"{name} has got no session: {end.status}")
        return end.cookies

"""A node that writes a sample, and the ways to call it."""

import base64
import hmac
import http.client
import json
import os
import socket
import struct
import subprocess
import time
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

JWT_SECRET = "the secret of the sample, which protects nothing"
# A sample keeps the addresses of its centre and its provider. No test listens on this one.
HOST = "127.77.0.1"
CLOCK_SOURCE = Path(__file__).resolve().parents[2] / "src/shim/clock.c"


def free_address() -> str:
    with socket.socket() as listener:
        listener.bind((HOST, 0))
        return f"{HOST}:{listener.getsockname()[1]}"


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


@dataclass
class Page:
    status: int
    location: str
    cookies: str
    body: str


class Node:
    def __init__(self, program: str, folder: Path, is_founder: bool) -> None:
        self.program, self.folder, self.data = program, folder, folder / "data"
        self.addresses = {port: free_address() for port in ["api", "peer", "http", "adapters"]}
        self.key = ""
        self.environment = dict(os.environ)
        self.process: subprocess.Popen[bytes] | None = None
        folder.mkdir()
        config = [f'[node]\ndata_dir = "{self.data}"\nmin_free_bytes = 0']
        config.append("[hash]\ncache_saved = true\ncache_ttl_s = 2592000")
        config += [f'[{port}]\nlisten = "{address}"' for port, address in self.addresses.items()]
        if is_founder:
            (folder / "secret").write_text("5a" * 32)
            config.append(f'[cluster]\nsecret_file = "{folder / "secret"}"')
            config.append(f'initial_nodes = {{ 1 = "{self.addresses["peer"]}" }}')
        (folder / "node.toml").write_text("\n".join(config))

    def set_clock_ahead(self, seconds: int) -> None:
        """Takes effect at the next start."""
        library, offsets = self.folder / "clock.so", self.folder / f"offsets{seconds}"
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, CLOCK_SOURCE], check=True)
        offsets.write_bytes(struct.pack("qq", seconds, 0))
        self.environment |= {"LD_PRELOAD": str(library), "CLOCK_OFFSET_FILE": str(offsets)}

    def start(self, *arguments: str) -> None:
        with (self.folder / "node.log").open("a") as log:
            command = [self.program, "serve", "--config", str(self.folder / "node.toml"), *arguments]
            self.process = subprocess.Popen(command, stderr=log, env=self.environment)

    def found(self) -> None:
        self.start()
        self.key = wait_for((self.data / "first-admin.key").read_text).strip()
        wait_for(lambda: self.run("status", "--wait", "5s"))

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()

    def restart(self) -> None:
        self.stop()
        self.start()
        wait_for(lambda: self.run("status", "--wait", "5s"))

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

    def page(self, path: str, fields: dict[str, str] | None, cookie: str = "") -> Page:
        """Sends a form of the dashboard, or reads a page if there are no fields."""
        connection = http.client.HTTPConnection(self.addresses["http"])
        headers = {"sec-fetch-site": "same-origin", "cookie": cookie}
        if fields is None:
            connection.request("GET", path, None, headers)
        else:
            headers["content-type"] = "application/x-www-form-urlencoded"
            connection.request("POST", path, urllib.parse.urlencode(fields), headers)
        response = connection.getresponse()
        cookies = "; ".join(value.split(";")[0] for value in response.headers.get_all("set-cookie", []))
        return Page(response.status, response.headers.get("location", ""), cookies, response.read().decode())

    def post(self, path: str, fields: dict[str, str], cookie: str = "") -> str:
        """Sends a form that must be accepted, and returns the cookies."""
        page = self.page(path, fields, cookie)
        if page.status != 303:
            raise RuntimeError(f"{path}: {page.status}")
        return page.cookies

    def ask(self, path: str, headers: dict[str, str], body: dict[str, Any]) -> str:
        """Sends a request of a broker, and returns the body of the response."""
        connection = http.client.HTTPConnection(self.addresses["adapters"])
        connection.request("POST", path, json.dumps(body), headers)
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(f"{path}: {response.status}")
        return response.read().decode()


def token(claims: dict[str, Any]) -> str:
    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "HS256"}, claims])
    return f"{signed}.{encode(hmac.digest(JWT_SECRET.encode(), signed.encode(), 'sha256'))}"

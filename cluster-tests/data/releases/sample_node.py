"""A node that writes a sample, and the ways to call it."""

import base64
import hmac
import http.client
import json
import socket
import subprocess
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

JWT_SECRET = "the secret of the sample, which protects nothing"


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

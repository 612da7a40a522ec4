"""Calls all three ports of a load balancer without any retry, until its input ends. Then prints what has failed."""

import json
import os
import ssl
import sys
import threading
import urllib.request
import uuid
from pathlib import Path

import grpc

grpc_url, http_url, adapters_url = sys.argv[1:]
ca_file = os.environ["PORTCULLIS_CA_FILE"]
authorization = f"Bearer {os.environ['PORTCULLIS_API_KEY']}"
metadata = [("authorization", authorization)]

logins, login_services = grpc.protos_and_services("portcullis/v1/login.proto")
users, user_services = grpc.protos_and_services("portcullis/v1/users.proto")
credentials = grpc.ssl_channel_credentials(Path(ca_file).read_bytes())
channel = grpc.secure_channel(grpc_url.removeprefix("https://"), credentials, [("grpc.enable_http_proxy", 0)])
https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file))
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)


def log_in():
    request = logins.AuthenticateRequest(username="ada", password=b"lovelace")
    response = login_services.LoginStub(channel).Authenticate(request, metadata=metadata, timeout=30)
    assert response.decision == logins.ALLOW, response


def create_user():
    request = users.CreateUserRequest(user={"user_id": str(uuid.uuid4())}, password={"generate": True})
    user_services.UsersStub(channel).Create(request, metadata=metadata, timeout=30)


def post(url, body):
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Authorization": authorization})
    with opener.open(request, timeout=30) as response:
        return json.load(response)


def log_in_with_json():
    response = post(f"{http_url}/portcullis.v1.Login/Authenticate", {"username": "ada", "passwordText": "lovelace"})
    assert response["decision"] == "ALLOW", response


def log_in_as_a_broker():
    response = post(f"{adapters_url}/emqx/authenticate", {"username": "ada", "clientid": "ada", "password": "lovelace"})
    assert response["result"] == "allow", response


stop = threading.Event()
calls = []
failures = []


def repeat(call):
    while not stop.wait(0.02):
        calls.append(call)
        try:
            call()
        except (grpc.RpcError, OSError, AssertionError) as error:
            failures.append(f"{call.__name__}: {error}")


kinds = (log_in, create_user, log_in_with_json, log_in_as_a_broker)
threads = [threading.Thread(target=repeat, args=(call,)) for call in kinds]
for thread in threads:
    thread.start()
print("calling", flush=True)
sys.stdin.read()
stop.set()
for thread in threads:
    thread.join()
print(json.dumps({"calls": len(calls), "failures": failures}))

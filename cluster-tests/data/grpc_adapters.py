"""Calls a node as EMQX's ExHook and mosquitto-go-auth do: over gRPC, with a client certificate and without a key.

Arguments: ADDRESS PASSWORD_OF_ADA CA CERTIFICATE KEY. PYTHONPATH names the folder with exhook.proto and go_auth.proto.
"""

import sys
from pathlib import Path

import grpc
from google.protobuf.empty_pb2 import Empty

address, password, *files = sys.argv[1:]
ca, certificate, key = (Path(file).read_bytes() for file in files)
channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(ca, key, certificate), [("grpc.enable_http_proxy", 0)])
exhook, go_auth = grpc.protos("exhook.proto"), grpc.protos("go_auth.proto")

UNAVAILABLE = grpc.StatusCode.UNAVAILABLE
LOGINS = [("ada", password, True), ("ada", "wrong", False), ("unknown", "pw", False), ("remote", "pw", UNAVAILABLE)]
# Whether it is a subscription, the topic, and the decision.
ACCESSES = [(False, "devices/ada/1", True), (False, "devices/ada/#", False), (True, "devices/ada/#", True), (True, "#", False)]


def expect(method, request, expected):
    try:
        data = channel.unary_unary(method)(request.SerializeToString(), timeout=20)
        response = type(expected).FromString(data)
    except grpc.RpcError as error:
        response = error.code()
    assert response == expected, (method, request, response)


def expect_decision(method, request, decision):
    if decision is UNAVAILABLE:
        expect(method, request, UNAVAILABLE)
    elif "exhook" in method:
        expect(method, request, exhook.ValuedResponse(type=2, bool_result=decision))
    else:
        expect(method, request, go_auth.AuthResponse(ok=decision))


for service in ["/emqx.exhook.v2.HookProvider/", "/emqx.exhook.v3.HookProvider/"]:
    hooks = [{"name": "client.authenticate"}, {"name": "client.authorize"}]
    expect(service + "OnProviderLoaded", Empty(), exhook.LoadedResponse(hooks=hooks))
    for name, secret, decision in LOGINS:
        client = {"node": "emqx@127.0.0.1", "clientid": "c1", "username": name, "password": secret}
        expect_decision(service + "OnClientAuthenticate", exhook.ClientAuthenticateRequest(clientinfo=client, result=True), decision)
    for subscribes, topic, decision in ACCESSES:
        request = exhook.ClientAuthorizeRequest(clientinfo={"username": "ada"}, type=int(subscribes), topic=topic)
        expect_decision(service + "OnClientAuthorize", request, decision)
    expect(service + "OnProviderUnloaded", Empty(), Empty())

service = "/grpc.AuthService/"
expect(service + "GetName", Empty(), go_auth.NameResponse(name="Portcullis"))
for name, secret, decision in LOGINS:
    expect_decision(service + "GetUser", go_auth.GetUserRequest(username=name, password=secret, clientid="c1"), decision)
for name in ["ada", "root"]:
    expect_decision(service + "GetSuperuser", go_auth.GetSuperuserRequest(username=name), name == "root")
for subscribes, topic, decision in ACCESSES:
    expect_decision(service + "CheckAcl", go_auth.CheckAclRequest(username="ada", topic=topic, acc=4 if subscribes else 2), decision)
expect(service + "Halt", Empty(), Empty())

"""Lets a test call the manual's Python program. Each connection is one call."""

import socketserver
import uuid

import grpc
from google.protobuf.json_format import MessageToJson
from portcullis.v1 import users_pb2
from portcullis.v1.users_pb2_grpc import UsersStub
from service import Service
from status import read_status

service = Service()


def mark(name):
    user = users_pb2.User(user_id=name, attributes={"marked": "yes"})
    # The test counts the changes, so this leaves the twin alone like the other callers.
    request = users_pb2.UpdateUserRequest(user=user, request_id=str(uuid.uuid4()))
    request.update_mask.paths.append("attributes")
    updated = service.cluster.call(lambda c: UsersStub(c).Update, request)
    service.note_revision(updated.revision)


OPERATIONS = {
    "LogIn": lambda name: service.log_in(name, "pw"),
    "Scram": lambda name: service.log_in_with_scram(name, "pw"),
    "Create": lambda name: service.create_user(name, "pw"),
    "Mark": mark,
    "Status": lambda _name: read_status(service.cluster).members,
}


class Call(socketserver.StreamRequestHandler):
    def handle(self):
        operation, name = self.rfile.readline().decode().rstrip("\n").split(" ")
        try:
            response = OPERATIONS[operation](name)
            text = MessageToJson(response) if response else "{}"
        except grpc.RpcError as error:
            text = f"{error.code().name}: {error.details()}"
        self.wfile.write(text.encode())


with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Call) as server:
    print(server.server_address[1], flush=True)
    server.serve_forever()

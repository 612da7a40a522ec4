"""Creates a user, logs it in in three ways, changes it, and deletes it.

Usage: python service.py NEW_USER
"""

import contextlib
import secrets
import sys
import threading
import uuid

import grpc
from portcullis.v1 import login_pb2, users_pb2
from portcullis.v1.login_pb2 import AuthenticateRequest, AuthenticateResponse
from portcullis.v1.login_pb2_grpc import LoginStub
from portcullis.v1.users_pb2_grpc import UsersStub
from scramp import ScramClient

from cluster import ATTEMPT_SECONDS, Cluster

PASSWORDS = "password_based:built_in_database"
SCRAM = "scram:built_in_database"


class Service:
    """Each login sees the changes that this object has made. Threads can share it."""

    def __init__(self) -> None:
        self.cluster = Cluster()
        self.revision = 0
        self.lock = threading.Lock()

    def note_revision(self, revision: int) -> None:
        with self.lock:
            self.revision = max(self.revision, revision)

    def authenticate(self, request: AuthenticateRequest) -> AuthenticateResponse:
        request.fail_if_undecided = True
        request.min_revision = max(request.min_revision, self.revision)
        response: AuthenticateResponse
        response = self.cluster.call(lambda c: LoginStub(c).Authenticate, request)
        return response

    def log_in(self, name: str, password: str) -> AuthenticateResponse:
        request = AuthenticateRequest(username=name, password_text=password)
        return self.authenticate(request)

    def log_in_with_scram(self, name: str, password: str) -> AuthenticateResponse:
        # A real service passes these messages on, and never sees the password.
        device = ScramClient(["SCRAM-SHA-256"], name, password)
        request = AuthenticateRequest(auth_method="SCRAM-SHA-256")
        request.auth_data = device.get_client_first().encode()
        challenge = self.authenticate(request)
        if challenge.decision != login_pb2.CONTINUE:
            return challenge
        device.set_server_first(challenge.auth_data.decode())
        request.auth_data = device.get_client_final().encode()
        request.exchange = challenge.exchange
        request.min_revision = challenge.revision
        response = self.authenticate(request)
        if response.decision == login_pb2.ALLOW:
            device.set_server_final(response.auth_data.decode())
        return response

    def log_in_many(
        self, requests: list[AuthenticateRequest]
    ) -> list[AuthenticateResponse]:
        for number, request in enumerate(requests):
            request.id = number
            request.fail_if_undecided = True
            request.min_revision = self.revision
        node = next(self.cluster.nodes_to_try())
        stream = LoginStub(node.channel).AuthenticateStream(
            iter(requests), metadata=self.cluster.metadata, timeout=ATTEMPT_SECONDS
        )
        decided: dict[int, AuthenticateResponse] = {}
        # What the stream leaves undecided is sent again as a single call.
        with contextlib.suppress(grpc.RpcError):
            for response in stream:
                if not response.HasField("error"):
                    decided[response.id] = response
        return [decided.get(r.id) or self.authenticate(r) for r in requests]

    def create_user(self, name: str, password: str) -> None:
        request = users_pb2.CreateUserRequest(
            user=users_pb2.User(authenticator=PASSWORDS, user_id=name),
            password=users_pb2.NewPassword(password=password),
            also_in=[SCRAM],
            request_id=str(uuid.uuid4()),
        )
        user = self.cluster.call(lambda c: UsersStub(c).Create, request)
        self.note_revision(user.revision)

    def update_user(self, user: users_pb2.User, fields: list[str]) -> None:
        """Also changes the SCRAM user of the same name, which is its twin."""
        request = users_pb2.UpdateUserRequest(user=user, request_id=str(uuid.uuid4()))
        request.update_mask.paths.extend(fields)
        updated = self.cluster.call(lambda c: UsersStub(c).UpdateWithTwins, request)
        self.note_revision(updated.revision)

    def set_disabled(self, name: str, disabled: bool) -> None:
        user = users_pb2.User(authenticator=PASSWORDS, user_id=name, disabled=disabled)
        self.update_user(user, ["disabled"])

    def delete_user(self, name: str) -> None:
        request = users_pb2.DeleteUserRequest(
            authenticator=PASSWORDS, user_id=name, request_id=str(uuid.uuid4())
        )
        deleted = self.cluster.call(lambda c: UsersStub(c).DeleteWithTwins, request)
        self.note_revision(deleted.revision)


def show(title: str, *responses: AuthenticateResponse) -> None:
    print(f"{title}:", *(login_pb2.Decision.Name(r.decision) for r in responses))


def main(name: str) -> None:
    service = Service()
    password = secrets.token_urlsafe()
    service.create_user(name, password)
    show("password", service.log_in(name, password))
    show("SCRAM", service.log_in_with_scram(name, password))
    right = AuthenticateRequest(username=name, password_text=password)
    wrong = AuthenticateRequest(username=name, password_text="wrong")
    show("stream", *service.log_in_many([right, wrong]))

    both_ways = (service.log_in, service.log_in_with_scram)
    service.set_disabled(name, True)
    show("disabled", *(log_in(name, password) for log_in in both_ways))
    service.set_disabled(name, False)
    show("enabled", *(log_in(name, password) for log_in in both_ways))
    service.delete_user(name)
    show("deleted", *(log_in(name, password) for log_in in both_ways))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        main(sys.argv[1])
    except grpc.RpcError as error:
        sys.exit(f"{error.code().name}: {error.details()}")

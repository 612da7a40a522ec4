"""Prints each node, and what each authenticator has done there."""

import sys

import grpc
from portcullis.v1.authenticators_pb2 import AuthenticatorStatus, Metrics
from portcullis.v1.nodes_pb2 import ClusterStatus, GetClusterStatusRequest, NodeVerdict
from portcullis.v1.nodes_pb2_grpc import NodesStub

from cluster import Cluster

ATTEMPTS = 8


def read_status(cluster: Cluster) -> ClusterStatus:
    """A node that is cut off knows only itself, so this asks again."""
    request = GetClusterStatusRequest()
    status: ClusterStatus
    for _ in range(ATTEMPTS):
        status = cluster.call(lambda c: NodesStub(c).GetClusterStatus, request)
        if not status.members.cut_off:
            break
    return status


def counts(metrics: Metrics) -> str:
    return (
        f"{metrics.success} allowed, {metrics.failed} denied, "
        f"{metrics.nomatch} not found, {metrics.failures} errors, {metrics.rate:.1f}/s"
    )


def main() -> None:
    status = read_status(Cluster())
    for node in status.members.nodes:
        state = NodeVerdict.State.Name(node.verdict.state)
        print(f"node {node.id}: {state} {node.verdict.reason}".rstrip())
    for authenticator in status.authenticators:
        print(f"{authenticator.id} in {authenticator.chain}")
        for row in authenticator.status.nodes:
            health = AuthenticatorStatus.Status.Name(row.status)
            health = health if row.answered else "no answer"
            print(f"  node {row.node}: {health}, {counts(row.metrics)}")
        print(f"  cluster: {counts(authenticator.status.total)}")


if __name__ == "__main__":
    try:
        main()
    except grpc.RpcError as error:
        sys.exit(f"{error.code().name}: {error.details()}")

"""For each line of input, makes that many concurrent logins with the Python example, and prints how many have failed."""

import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import grpc
from portcullis.v1 import login_pb2
from service import Service

service = Service()


def fails(start):
    start.wait()
    try:
        return service.log_in("meter-001", "secret-001").decision != login_pb2.ALLOW
    except grpc.RpcError:
        return True


for line in sys.stdin:
    calls = int(line)
    with ThreadPoolExecutor(calls) as threads:
        print(sum(threads.map(fails, [Barrier(calls)] * calls)), flush=True)

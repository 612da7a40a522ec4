"""Starts etcd, an API server, a scheduler and controllers on fixed ports. There is no kubelet, so no pod runs."""

import contextlib
import json
import os
import secrets
import subprocess
import tempfile
from pathlib import Path

from tools import run, wait_for

SERVER = "https://127.0.0.1:6443"


@contextlib.contextmanager
def process(folder, program, *arguments):
    log = folder / f"{program}.log"
    with log.open("w") as output:
        child = subprocess.Popen([program, *arguments], cwd=folder, stdout=output, stderr=output)
    try:
        yield
    finally:
        if child.poll() is not None:
            print(f"{program} has ended early:\n{log.read_text()[-2000:]}")
        child.kill()
        child.wait()


def write_credentials(folder):
    token = secrets.token_hex()
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", folder / "accounts.key", "2048")
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": "certs/apiserver.crt"}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    (folder / "kubeconfig").write_text(json.dumps(config))
    (folder / "kubeconfig").chmod(0o600)


@contextlib.contextmanager
def control_plane():
    """Points kubectl and helm at a new control plane."""
    if subprocess.check_output(["ip", "-oneline", "link", "show", "up"]):
        raise RuntimeError("This needs a network namespace of its own. Run it in `unshare --net`.")
    run("ip", "link", "set", "lo", "up")
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        write_credentials(folder)
        for name in [name for name in os.environ if name.startswith("HELM_") or name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ.update(KUBECONFIG=str(folder / "kubeconfig"), KUBECACHEDIR=str(folder / "cache"))

        stack.enter_context(process(folder, "etcd", "--data-dir=etcd", "--unsafe-no-fsync"))
        api_server = [
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            # The address must not be loopback. Without the reconciler, nothing uses it.
            "--advertise-address=192.0.2.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--cert-dir=certs",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            f"--service-account-issuer={SERVER}",
            # This plugin, and the controller of the life cycle below, would taint machines without a kubelet.
            "--disable-admission-plugins=TaintNodesByCondition",
        ]
        stack.enter_context(process(folder, "kube-apiserver", *api_server))
        wait_for("the API server", lambda: run("kubectl", "get", "--raw=/readyz"), "ok")

        client = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        # The scheduler can retry a pod before its cache shows that the claim is bound (Kubernetes issue 93552). No event
        # follows, so the pod would wait five minutes. With this limit, the scheduler's sweep of every 30 seconds finds it.
        scheduler = ["--pod-max-in-unschedulable-pods-duration=5s"]
        stack.enter_context(process(folder, "kube-scheduler", *client, *scheduler))
        controllers = ["--controllers=*,-node-lifecycle-controller", "--flex-volume-plugin-dir=plugins"]
        # Claims that compete for a volume would wait 15 seconds for their next attempt.
        controllers.append("--pvclaimbinder-sync-period=2s")
        stack.enter_context(process(folder, "kube-controller-manager", *client, *controllers))
        yield

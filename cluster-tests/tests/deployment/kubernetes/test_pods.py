"""The real program works with the variables, files and commands of the pods. Docker stands in for the kubelet."""

import json
import os
import secrets
import shutil
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pods import DNS_SUFFIXES, NAMESPACE, Pods
from tools import CHART, HERE, MANIFESTS, CommandError, by_name, helm, run, wait_for

BACKUP = {"schedules": {"daily": "@daily"}, "keySecret": "backup-key", "claim": "backups"}
PRODUCTION = {
    "tls": {"certManager": {"issuer": "internal"}},
    "rootKey": {"secret": "root-key"},
    "monitoring": {"enabled": True},
    "ingress": {"host": "dashboard.example.com"},
    "config": {"hash": {"cache_entries": 2000000, "cache_saved": True}, "dashboard": {"cluster_name": "eu"}},
    "backup": BACKUP,
}
FIRST = "eu-portcullis-0"


def render(values):
    return by_name(helm("template", "eu", CHART, "--namespace", NAMESPACE, values=values))


class Cluster(unittest.TestCase):
    def setUp(self):
        self.folder = Path(tempfile.mkdtemp(dir=Path.cwd()))
        self.pods = Pods(self.folder)
        run(os.environ["PORTCULLIS_BINARY"], "secrets", "create", self.folder / "secrets")
        self.pods.secrets["portcullis"] = {file.name: file.read_text() for file in (self.folder / "secrets").iterdir()}
        self.pods.secrets["root-key"] = {"root-key": secrets.token_hex(32) + "\n"}

    def start(self, objects, ordinals=range(3)):
        for pod in [self.pods.start(objects, ordinal) for ordinal in ordinals]:
            self.wait_until_ready(pod)

    def wait_until_ready(self, pod):
        for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
            wait_for(f"{kind} of {pod}", lambda kind=kind: self.pods.probe(pod, kind), 200)

    def roll_out(self, objects):
        """Replaces the pods from the last to the first, as the StatefulSet does."""
        for ordinal, pod in reversed(list(enumerate(sorted(self.pods.running)))):
            self.assertEqual(self.pods.stop(pod), 0)
            self.start(objects, [ordinal])

    def eventually(self, *arguments, pod=FIRST, stdin=""):
        """Repeats a command that a busy machine can make fail."""
        wait_for(" ".join(arguments), lambda: self.pods.portcullis(pod, *arguments, stdin=stdin) is not None)

    def members(self, pod=FIRST):
        return json.loads(self.pods.portcullis(pod, "cluster", "status", "--output=json"))["nodes"]

    def wait_for_voters(self, count, pod=FIRST):
        wait_for("voters", lambda: sum(node.get("voter", False) for node in self.members(pod)), count)
        self.eventually("status", "--wait=60s", pod=pod)

    def create_user(self, pod=FIRST):
        authenticator = json.dumps({"mechanism": "password_based", "backend": "built_in_database"})
        self.pods.portcullis(pod, "--timeout=60s", "authenticator", "create", "-f", "-", stdin=authenticator)
        self.pods.portcullis(pod, "--timeout=60s", "user", "create", "ada", "--password-stdin", stdin="lovelace")

    def log_in(self, pod):
        self.eventually("login", "--username=ada", "--password-stdin", pod=pod, stdin="lovelace")

    def check_names(self, pod, service, scheme, *options):
        for name in (service, f"{pod}.{service}-peers"):
            for suffix in DNS_SUFFIXES:
                self.assertEqual(self.pods.request(pod, f"{scheme}://{name}{suffix}:7602/metrics", *options), 200, name + suffix)
        self.assertEqual(self.pods.request(pod, f"{scheme}://other.example.com:7602/metrics", *options), 421)

    def issue(self, certificate):
        """Does the work of cert-manager. Returns the file of the CA."""
        ca, ca_key, cert, key = (self.folder / name for name in ("ca.crt", "ca.key", "tls.crt", "tls.key"))
        create = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc"]
        run(*create, "-subj", "/CN=CA", "-keyout", ca_key, "-out", ca)
        names = ",".join(f"DNS:{name}" for name in certificate["dnsNames"])
        extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={names}"]
        run(*create, "-subj", "/O=test", "-keyout", key, "-out", cert, "-CA", ca, "-CAkey", ca_key, *extensions)
        self.pods.secrets[certificate["secretName"]] = {file.name: file.read_text() for file in (ca, cert, key)}
        return ca

    def back_up(self, objects):
        key = self.pods.portcullis(FIRST, "--timeout=60s", "operator", "create", "backup", "--role=admin")
        self.pods.secrets["backup-key"] = {"api-key": key.splitlines()[-1]}
        job = objects["CronJob/eu-portcullis-backup-daily"]["spec"]["jobTemplate"]["spec"]
        self.pods.run_to_completion("backup", job["template"])
        return self.pods.claims / "backups/daily.snap"

    def restore(self, values, restore, stdin=b""):
        pod = render(values | {"restore": restore})["Pod/eu-portcullis-restore"]
        return self.pods.run_to_completion("restore", pod, stdin)

    def lose(self, ordinals):
        """Ends all pods, and deletes some of their claims."""
        self.pods.kill(*self.pods.running)
        for ordinal in ordinals:
            shutil.rmtree(self.pods.claims / f"data-eu-portcullis-{ordinal}")

    def finish(self):
        """After a failure, the containers stay for `setup.sh` to print their logs."""
        self.pods.kill(*self.pods.running)

    def test_the_manifests_replace_the_pods_of_the_release(self):
        self.start(by_name((HERE / "manifests-0.3.0.yaml").read_text()))
        self.wait_for_voters(3, "portcullis-0")
        self.create_user("portcullis-0")
        self.roll_out(by_name(run("kubectl", "kustomize", MANIFESTS)))
        self.wait_for_voters(3, "portcullis-0")
        self.log_in("portcullis-2")
        self.check_names("portcullis-0", "portcullis", "http")
        self.finish()

    def test_the_manifests_take_a_prefix(self):
        overlay = {"resources": [os.path.relpath(MANIFESTS, self.folder)], "namePrefix": "eu-"}
        (self.folder / "kustomization.yaml").write_text(json.dumps(overlay))
        self.start(by_name(run("kubectl", "kustomize", self.folder)))
        self.wait_for_voters(3)
        self.check_names(FIRST, "eu-portcullis", "http")
        self.finish()

    def test_tls_the_root_key_a_backup_and_its_restore(self):
        objects = render(PRODUCTION)
        ca = self.issue(objects["Certificate/eu-portcullis"]["spec"])
        self.start(objects)
        self.wait_for_voters(3)
        self.create_user()
        self.assertEqual(list(self.pods.claims.glob("*/*.key")), [])

        self.check_names(FIRST, "eu-portcullis", "https", "--insecure")
        self.assertEqual(self.pods.request(FIRST, "https://dashboard.example.com:7602/healthz", "--insecure"), 200)
        (scrape,) = objects["ServiceMonitor/eu-portcullis"]["spec"]["endpoints"]
        metrics = f"{scrape['scheme']}://{scrape['tlsConfig']['serverName']}:7602/metrics"
        self.assertEqual(self.pods.request(FIRST, metrics, "--cacert", ca), 200)
        for suffix in DNS_SUFFIXES:
            # curl fails unless the certificate has this name.
            self.pods.request(FIRST, f"https://eu-portcullis{suffix}:7603/", "--cacert", ca)

        self.back_up(objects)
        self.pods.secrets["other-key"] = {"root-key": secrets.token_hex(32)}
        check = {"from": "daily.snap", "checkOnly": True}
        self.assertIn("The backup is intact", self.restore(PRODUCTION, check))
        with self.assertRaisesRegex(CommandError, "names another key"):
            self.restore(PRODUCTION, check | {"rootKeySecret": "other-key"})
        self.lose(range(3))
        self.restore(PRODUCTION, {"from": "daily.snap"})
        self.start(objects)
        self.wait_for_voters(3)
        self.log_in("eu-portcullis-2")
        self.finish()

    def test_restores_from_standard_input_and_from_a_survivor(self):
        values = {"backup": BACKUP}
        objects = render(values)
        self.start(objects)
        self.wait_for_voters(3)
        self.create_user()
        self.pods.secrets["saved"] = {"root-key": self.pods.portcullis(FIRST, "cluster", "export-root-key")}
        backup = self.back_up(objects).read_bytes()

        for lost, restore in [((0, 1, 2), {"from": "stdin", "rootKeySecret": "saved"}), ((0, 2), {"from": "volume", "pod": 1})]:
            self.lose(lost)
            self.restore(values, restore, backup)
            self.start(objects)
            self.wait_for_voters(3)
            self.log_in("eu-portcullis-2")
        self.finish()

    def test_a_node_is_added_removed_and_added_again(self):
        values = {"drainSeconds": 0}
        self.start(render(values))
        self.roll_out(render(values | {"initialNodes": 4}))
        four = render(values | {"replicas": 4})
        self.start(four, [3])
        self.wait_for_voters(4)

        (node,) = [node for node in self.members() if node["peerAddress"].startswith("eu-portcullis-3.")]
        self.eventually("cluster", "remove", str(node["id"]))
        self.pods.stop("eu-portcullis-3")
        self.wait_for_voters(3)
        shutil.rmtree(self.pods.claims / "data-eu-portcullis-3")
        self.start(four, [3])
        self.wait_for_voters(4)
        self.finish()

    def test_the_root_key_moves_to_a_secret_and_is_replaced(self):
        self.pods.secrets["new-key"] = {"root-key": secrets.token_hex(32)}
        self.start(render({"replicas": 1}), [0])
        self.wait_for_voters(1)
        self.create_user()
        for root_key in ({"secret": "root-key"}, {"secret": "new-key", "previousSecret": "root-key"}):
            self.roll_out(render({"replicas": 1, "rootKey": root_key}))
            self.eventually("cluster", "rotate-root-key")
        self.roll_out(render({"replicas": 1, "rootKey": {"secret": "new-key"}}))
        self.log_in(FIRST)
        self.finish()

    def test_a_backup_from_before_a_rotation_is_restored(self):
        self.pods.secrets["new-key"] = {"root-key": secrets.token_hex(32)}
        values = {"replicas": 1, "backup": BACKUP, "rootKey": {"secret": "root-key"}}
        self.start(render(values), [0])
        self.wait_for_voters(1)
        self.create_user()
        self.back_up(render(values))
        self.lose([0])

        values["rootKey"] = {"secret": "new-key", "previousSecret": "root-key"}
        self.restore(values, {"from": "daily.snap", "rootKeySecret": "root-key"})
        self.start(render(values), [0])
        self.eventually("cluster", "rotate-root-key")
        self.roll_out(render(values | {"rootKey": {"secret": "new-key"}}))
        self.log_in(FIRST)
        self.finish()

    def test_pods_need_no_admin_key(self):
        del self.pods.secrets["portcullis"]["admin"]
        self.start(render({"mountAdminKey": False}))
        self.eventually("operator", "first-key")
        key = self.pods.portcullis(FIRST, "operator", "first-key")
        self.eventually("status", "--api-key-file=/dev/stdin", stdin=key)
        with self.assertRaisesRegex(CommandError, "API key"):
            self.pods.portcullis(FIRST, "status")

        create = ["operator", "create", "mine", "--role=admin", "--expires=never", "--api-key-file=/dev/stdin"]
        created = self.pods.portcullis(FIRST, *create, stdin=key)
        self.eventually("operator", "delete", "admin", "--api-key-file=/dev/stdin", stdin=created.splitlines()[-1])
        self.finish()

    def test_a_stopping_pod_fails_its_probe_but_answers_logins(self):
        objects = render({"tls": PRODUCTION["tls"]})
        self.issue(objects["Certificate/eu-portcullis"]["spec"])
        self.start(objects)
        self.wait_for_voters(3)
        self.create_user()
        self.log_in(FIRST)
        self.wait_until_ready(FIRST)
        with ThreadPoolExecutor() as threads:
            exit_code = threads.submit(self.pods.stop, FIRST)
            wait_for("the probe", lambda: self.pods.request(FIRST, "https://localhost:7602/readyz", "--insecure"), 503)
            self.pods.portcullis(FIRST, "login", "--username=ada", "--password-stdin", stdin="lovelace")
        self.assertEqual(exit_code.result(), 0)
        self.finish()


if __name__ == "__main__":
    unittest.main(verbosity=2, failfast=True)

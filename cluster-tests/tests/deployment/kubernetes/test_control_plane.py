"""What a real control plane does with the chart and the manifests. The tests write the states that a kubelet would report."""

import itertools
import json
import unittest
from collections import Counter

from control_plane import control_plane
from tools import CHART, EVERYTHING, HERE, MANIFESTS, CommandError, helm, run, wait_for

ZONE = "topology.kubernetes.io/zone"
RELEASED = HERE / "manifests-0.3.0.yaml"
NODES = "--selector=app.kubernetes.io/name=portcullis"
numbers = itertools.count(1)


def setUpModule():
    unittest.enterModuleContext(control_plane())
    run("kubectl", "create", "priorityclass", "important", "--value=1000")


def machine(name, zone=None, is_tainted=False, cpu="4"):
    labels = {"kubernetes.io/hostname": name} | ({ZONE: zone} if zone else {})
    taints = [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}] if is_tainted else []
    room = {"cpu": cpu, "memory": "8Gi", "pods": "100"}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": labels},
        "spec": {"taints": taints},
        "status": {"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]},
    }


def workers(count):
    """A tainted machine for the control plane, and some for pods."""
    return [machine("control", is_tainted=True), *(machine(f"worker{number}") for number in range(count))]


def volume():
    name = f"volume{next(numbers)}"
    spec = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": f"/unused/{name}"}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


class Namespace(unittest.TestCase):
    """Gives each test a namespace that enforces restricted Pod Security, and machines of its own."""

    def setUp(self):
        self.namespace = f"test{next(numbers)}"
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace, "labels": labels}})
        self.create(*(volume() for _ in range(6)))
        self.wait_for("the default account", lambda: bool(self.kubectl("get", "serviceaccount", "default")))

    def tearDown(self):
        self.kubectl("delete", "statefulsets,cronjobs,jobs", "--all")
        self.kubectl("delete", "pods", "--all", "--force")
        self.kubectl("delete", "nodes", "--all")

    def kubectl(self, *arguments, stdin=""):
        return run("kubectl", "--namespace", self.namespace, *arguments, stdin=stdin)

    def wait_for(self, what, probe, expected=True):
        """Adds the pods, claims and events of the namespace to a failure, because they end with the control plane."""
        try:
            wait_for(what, probe, expected)
        except AssertionError as error:
            error.add_note(self.kubectl("get", "pods,pvc,events"))
            raise

    def create(self, *items):
        self.kubectl("create", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def install(self, values, release="portcullis"):
        return helm("upgrade", "--install", release, CHART, "--namespace", self.namespace, "--reset-values", values=values)

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in self.get("pods", NODES)["items"]}

    def places(self):
        return [pod["spec"]["nodeName"] for pod in self.pods().values() if "nodeName" in pod["spec"]]

    def pods_per_machine(self, pod_count):
        self.wait_for("pods with a machine", lambda: len(self.places()), pod_count)
        return sorted(Counter(self.places()).values())

    def wait_for_a_pending_pod(self, pod_count):
        def refused_by_the_spread_rule():
            return [name for name, pod in self.pods().items() if "topology spread" in str(pod["status"])]

        self.wait_for("placed and refused pods", lambda: (len(self.places()), len(refused_by_the_spread_rule())), (pod_count - 1, 1))

    def report(self, pod, is_ready):
        address = f"10.244.0.{int(pod.rsplit('-', 1)[1]) + 1}"
        # The old date spares the wait for `minReadySeconds`.
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": [ready]}
        self.kubectl("patch", "pod", pod, "--subresource=status", "--patch", json.dumps({"status": status}))

    def start(self, values, release="portcullis"):
        self.create(*workers(3))
        self.install(values, release)
        self.pods_per_machine(values.get("replicas", 3))


class Admission(Namespace):
    def test_restricted_pod_security_admits_nodes_backups_and_restores(self):
        with self.assertRaisesRegex(CommandError, "violates PodSecurity"):
            self.kubectl("run", "unrestricted", "--image=portcullis")
        self.start(EVERYTHING)
        self.assertEqual(self.pods()["portcullis-0"]["spec"]["priority"], 1000)

        self.kubectl("create", "job", "now", "--from=cronjob/portcullis-backup-daily")
        self.wait_for("the pod of the backup", lambda: len(self.get("pods", "--selector=job-name=now")["items"]), 1)
        for restore in ({"from": "stdin", "checkOnly": True}, {"from": "volume"}):
            self.kubectl("create", "--dry-run=server", "--filename=-", stdin=self.restore(EVERYTHING, restore))
        self.assertEqual(len(self.pods()), 3, "the selectors match another pod")

    def test_the_statefulset_takes_the_claim_of_a_restore(self):
        values = {"rootKey": {"secret": "root-key"}}
        self.start(values)
        with self.assertRaisesRegex(CommandError, "only for helm template"):
            self.install(values | {"restore": {"from": "stdin"}})

        self.kubectl("delete", "statefulset", "portcullis")
        self.kubectl("delete", "pods", "--all", "--force")
        self.kubectl("delete", "pvc", *(f"data-portcullis-{number}" for number in range(3)))
        self.kubectl("create", "--filename=-", stdin=self.restore(values, {"from": "stdin"}))
        self.wait_for("a machine for the restore", lambda: "nodeName" in self.get("pod", "portcullis-restore")["spec"])
        restored = self.get("pvc", "data-portcullis-0")["metadata"]["uid"]
        self.kubectl("delete", "pod", "portcullis-restore", "--force")

        self.install(values)
        self.pods_per_machine(3)
        claim = self.pods()["portcullis-0"]["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"]
        self.assertEqual(self.get("pvc", claim)["metadata"]["uid"], restored)

    def test_the_longest_name_works(self):
        self.start({}, release="a" * (52 - len("-portcullis")))

    def restore(self, values, restore):
        arguments = ["template", "portcullis", CHART, "--show-only=templates/restore.yaml"]
        return helm(*arguments, values=values | {"restore": restore})


class Placement(Namespace):
    def place(self, machines, values):
        self.create(*machines)
        self.install(values)
        return self.pods_per_machine(values.get("replicas", 3))

    def test_three_workers_get_one_pod_each(self):
        # The scheduler would prefer the large machine.
        machines = [machine("large", cpu="64"), machine("small", cpu="1"), machine("tiny", cpu="500m")]
        self.assertEqual(self.place(machines, {}), [1, 1, 1])

    def test_two_workers_take_three_pods(self):
        self.assertEqual(self.place(workers(2), {}), [1, 2])

    def test_three_workers_take_five_pods(self):
        self.assertEqual(self.place(workers(3), {"replicas": 5}), [1, 2, 2])

    def test_a_full_worker_leaves_no_pod_pending(self):
        self.assertEqual(self.place([*workers(2), machine("full", cpu="100m")], {}), [1, 2])

    def test_a_required_spread_ignores_tainted_machines(self):
        self.assertEqual(self.place(workers(3), {"replicas": 5, "spread": {"machines": "required"}}), [1, 2, 2])

    def test_a_required_spread_waits_for_a_full_worker(self):
        self.create(*workers(2), machine("full", cpu="100m"))
        self.install({"spread": {"machines": "required"}})
        self.wait_for_a_pending_pod(3)

    def test_each_zone_gets_one_pod(self):
        self.create(*(machine(f"{zone}{number}", zone, cpu="64" if zone == "a" else "2") for zone in "abc" for number in range(3)))
        self.install({})
        self.pods_per_machine(3)
        self.assertEqual(sorted(name[0] for name in self.places()), ["a", "b", "c"])


class Availability(Namespace):
    def endpoints(self, service):
        slices = self.get("endpointslices", f"--selector=kubernetes.io/service-name={service}")["items"]
        ready = [end for item in slices for end in item["endpoints"] or [] if end["conditions"]["ready"]]
        ports = {port["port"] for item in slices for port in item["ports"] or []}
        return sorted(end["targetRef"]["name"] for end in ready), ports

    def evict(self, pod):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        path = f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction"
        self.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))

    def wait_for_the_budget(self, healthy):
        def counts():
            status = self.get("pdb", "portcullis")["status"]
            return status["expectedPods"], status["currentHealthy"]

        self.wait_for("expected and healthy pods", counts, (3, healthy))

    def test_clients_get_the_ready_pods_of_their_release_and_peers_get_all(self):
        self.start({}, release="eu")
        self.install({}, release="us")
        self.pods_per_machine(6)
        for pod in self.pods():
            self.report(pod, is_ready=pod != "eu-portcullis-1")
        pods = [f"eu-portcullis-{number}" for number in range(3)]
        self.wait_for("the Service", lambda: self.endpoints("eu-portcullis"), (pods[::2], {7600, 7602, 7603}))
        self.wait_for("the peers", lambda: self.endpoints("eu-portcullis-peers"), (pods, {7601}))

    def test_the_budget_allows_one_eviction(self):
        self.start({})
        for pod in self.pods():
            self.report(pod, is_ready=True)
        self.wait_for_the_budget(healthy=3)
        self.evict("portcullis-0")
        with self.assertRaisesRegex(CommandError, "disruption budget"):
            self.evict("portcullis-1")

    def test_pods_that_are_not_ready_block_no_drain(self):
        self.start({})
        for pod in self.pods():
            self.report(pod, is_ready=False)
        self.wait_for_the_budget(healthy=0)
        for pod in self.pods():
            self.evict(pod)


class Scaling(Namespace):
    def test_new_pods_must_be_listed_first(self):
        with self.assertRaisesRegex(CommandError, "waits for all initial nodes"):
            self.install({"initialNodes": 5})
        self.start({})
        with self.assertRaisesRegex(CommandError, "First upgrade with initialNodes=5"):
            self.install({"replicas": 5})
        self.assertIn("raise `replicas` to 5", self.install({"initialNodes": 5}))
        self.install({"replicas": 5})
        self.pods_per_machine(5)

    def test_the_claim_of_a_removed_pod_is_not_used_again(self):
        self.start({"replicas": 4})
        self.install({"replicas": 3, "initialNodes": 4})
        self.wait_for("the end of the pod", lambda: "deletionTimestamp" in self.pods()["portcullis-3"]["metadata"])
        self.kubectl("delete", "pod", "portcullis-3", "--force")
        with self.assertRaisesRegex(CommandError, "claim data-portcullis-3 is left"):
            self.install({"replicas": 4})
        self.kubectl("delete", "pvc", "data-portcullis-3")
        self.install({"replicas": 4})
        self.pods_per_machine(4)

    def test_a_replaced_pod_gets_a_new_claim(self):
        self.start({})
        old = self.get("pvc", "data-portcullis-2")["metadata"]["uid"]
        self.kubectl("delete", "pvc/data-portcullis-2", "pod/portcullis-2", "--force", "--wait=false")
        self.wait_for("a new claim", lambda: self.get("pvc", "data-portcullis-2")["metadata"]["uid"] != old)
        self.pods_per_machine(3)


class Manifests(Namespace):
    def replace_pods(self):
        """Plays the kubelet for a rollout. Returns whether all three pods are new and ready."""
        for name, pod in self.pods().items():
            if "deletionTimestamp" in pod["metadata"]:
                self.kubectl("delete", "pod", name, "--force")
            elif "nodeName" in pod["spec"] and pod["status"]["phase"] == "Pending":
                self.report(name, is_ready=True)
        item = self.get("statefulset", "portcullis")
        progress = [item["status"].get(key) for key in ("observedGeneration", "updatedReplicas", "readyReplicas")]
        return progress == [item["metadata"]["generation"], 3, 3]

    def identities(self):
        items = self.get("statefulsets,services,pdb,pvc")["items"]
        return {(item["kind"], item["metadata"]["name"]): item["metadata"]["uid"] for item in items}

    def test_they_apply_over_those_of_the_release(self):
        self.create(*workers(3))
        self.kubectl("apply", "--filename", RELEASED)
        self.wait_for("the released pods", self.replace_pods)
        before = self.identities()
        self.kubectl("apply", "--warnings-as-errors", "--kustomize", MANIFESTS)
        self.wait_for("the rollout", self.replace_pods)
        self.assertEqual(self.identities(), before)
        self.assertEqual({pod["spec"]["terminationGracePeriodSeconds"] for pod in self.pods().values()}, {25})

    def test_they_place_the_pod_that_those_of_the_release_leave_pending(self):
        self.create(*workers(2))
        self.kubectl("apply", "--filename", RELEASED)
        self.wait_for_a_pending_pod(3)
        self.kubectl("apply", "--kustomize", MANIFESTS)
        # A rollout waits for a pending pod unless it is the last one.
        self.kubectl("delete", "pods", "--field-selector=spec.nodeName=", "--force", "--wait=false")
        self.assertEqual(self.pods_per_machine(3), [1, 2])

    def test_the_chart_takes_over_their_claims(self):
        self.create(*workers(3))
        self.kubectl("apply", "--kustomize", MANIFESTS)
        self.pods_per_machine(3)
        before = self.get("pvc")["items"]
        self.kubectl("delete", "--kustomize", MANIFESTS)
        self.kubectl("delete", "pods", "--all", "--force")
        self.install({})
        self.pods_per_machine(3)
        self.assertEqual(self.get("pvc")["items"], before)


if __name__ == "__main__":
    unittest.main(verbosity=2)

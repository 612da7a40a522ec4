"""Starts the pods of base.yaml as containers, as a kubelet would. Prints the URLs of their probes."""

import os
import shutil
import subprocess
from pathlib import Path

import yaml

NAME = os.environ["NAME"]
documents = [document for file in ("base.yaml", "monitoring.yaml") for document in yaml.safe_load_all(Path(file).read_text())]
specs = {(document["kind"], document["metadata"]["name"]): document["spec"] for document in documents}
stateful_set = specs["StatefulSet", "portcullis"]
pod, labels = stateful_set["template"]["spec"], stateful_set["template"]["metadata"]["labels"]
(container,) = pod["containers"]
ports = {port["name"]: port["containerPort"] for port in container["ports"]}
user, limits = pod["securityContext"], container["securityContext"]

assert specs["PrometheusRule", "portcullis"] == yaml.safe_load(Path(os.environ["ROOT"], "deploy/monitoring/alerts.yaml").read_text())
assert specs["Service", stateful_set["serviceName"]]["publishNotReadyAddresses"]
for (kind, name), spec in specs.items():
    if kind == "Service":
        assert spec["selector"] == labels and all(ports[port["targetPort"]] == port["port"] for port in spec["ports"]), name
    elif kind != "PrometheusRule":
        assert spec["selector"]["matchLabels"] == labels, kind


def volume(host, mount):
    """A folder that belongs to root and to the pod's fsGroup."""
    folder = Path(host, mount["name"]).absolute()
    folder.mkdir(parents=True)
    secret = next((source.get("secret") for source in pod["volumes"] if source["name"] == mount["name"]), None)
    for file in Path("secrets").iterdir() if secret else []:
        os.chmod(shutil.copy(file, folder), secret["defaultMode"])
    for path in [folder, *folder.iterdir()]:
        os.chown(path, 0, user["fsGroup"])
    folder.chmod(0o2770)
    return f"--volume={folder}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"


def docker(*arguments):
    return subprocess.check_output(["docker", *arguments], text=True).strip()


for ordinal in range(stateful_set["replicas"]):
    host = f"portcullis-{ordinal}"
    started = docker(
        *["run", "--detach", "--pull=never", f"--name={NAME}-{ordinal}", f"--network={NAME}", f"--hostname={host}"],
        f"--network-alias={host}.{stateful_set['serviceName']}",
        f"--user={user['runAsUser']}:{user['runAsGroup']}",
        f"--group-add={user['fsGroup']}",
        f"--read-only={limits['readOnlyRootFilesystem']}",
        f"--memory={container['resources']['limits']['memory']}B",
        *[f"--cap-drop={name}" for name in limits["capabilities"]["drop"]],
        *[f"--env={variable['name']}={variable['value']}" for variable in container["env"]],
        *[volume(host, mount) for mount in container["volumeMounts"]],
        NAME,
        *container["args"],
    )
    address = docker("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", started)
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        request = container[probe]["httpGet"]
        print(f"http://{address}:{ports[request['port']]}{request['path']}")

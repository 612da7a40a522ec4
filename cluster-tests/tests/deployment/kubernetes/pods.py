"""Runs pods as Docker containers, with the variables, volumes, user and DNS names that Kubernetes would give them."""

import os
import re
import subprocess

from tools import CommandError, run

# The name of the image, and the prefix by which `setup.sh` removes containers and networks.
NAME = os.environ["NAME"]
NAMESPACE = "auth"
DNS_SUFFIXES = ["", f".{NAMESPACE}", f".{NAMESPACE}.svc", f".{NAMESPACE}.svc.cluster.local"]


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)


def environment(container, metadata):
    fields = {"metadata.name": metadata["name"], "metadata.namespace": NAMESPACE}
    fields |= {f"metadata.annotations['{key}']": value for key, value in metadata.get("annotations", {}).items()}
    variables = {}
    for item in container.get("env", []):
        value = expand(item["value"], variables) if "value" in item else fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[item["name"]] = value
    return variables


class Pods:
    """The pods of one namespace. `secrets` has the files of each Secret, and each claim is a folder in `claims`."""

    def __init__(self, folder):
        self.folder, self.claims = folder, folder / "claims"
        self.secrets = {}
        self.prefix = f"{NAME}-{folder.name}"
        self.running = {}
        self.volume_count = 0
        run("docker", "network", "create", self.prefix)

    def container(self, pod):
        return f"{self.prefix}-{pod}"

    def volume(self, source, group):
        """A folder that belongs to root and to the pod's `fsGroup`."""
        self.volume_count += 1
        claim = source.get("persistentVolumeClaim")
        folder = self.claims / claim["claimName"] if claim else self.folder / f"volume{self.volume_count}"
        if folder.exists():
            return folder
        folder.mkdir(parents=True)
        if secret := source.get("secret"):
            files = self.secrets[secret["secretName"]]
            # The files of a Secret are links into a hidden folder.
            (folder / "..data").mkdir()
            for item in secret.get("items", [{"key": key, "path": key} for key in files]):
                file = folder / item["path"]
                file.symlink_to(f"..data/{item['path']}")
                file.write_text(files[item["key"]])
                file.chmod(secret["defaultMode"])
        for path in [folder, *folder.iterdir()]:
            os.chown(path, 0, group)
        folder.chmod(0o2770)
        return folder

    def docker_run(self, metadata, spec, container, *options):
        user, limits = spec["securityContext"], container["securityContext"]
        sources = {source["name"]: source for source in spec["volumes"]}
        variables = environment(container, metadata)
        command = ["docker", "run", "--pull=never", *options]
        command += [f"--name={self.container(metadata['name'])}", f"--network={self.prefix}"]
        command += [f"--hostname={spec.get('hostname', metadata['name'])}"]
        command += [f"--user={user['runAsUser']}:{user['runAsGroup']}", f"--group-add={user['fsGroup']}"]
        command += [f"--read-only={limits['readOnlyRootFilesystem']}"]
        command += [f"--memory={container['resources']['limits']['memory']}B"]
        command += [f"--cap-drop={name}" for name in limits["capabilities"]["drop"]]
        command += [f"--env={name}={value}" for name, value in variables.items()]
        for mount in container["volumeMounts"]:
            folder = self.volume(sources[mount["name"]], user["fsGroup"])
            command += [f"--volume={folder}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"]
        return [*command, NAME, *(expand(argument, variables) for argument in container["args"])]

    def start(self, objects, ordinal):
        """Starts a pod of the StatefulSet, and returns its name. Only the first pod gets the names of the Service."""
        (stateful_set,) = [item for item in objects.values() if item["kind"] == "StatefulSet"]
        template = stateful_set["spec"]["template"]
        pod = f"{stateful_set['metadata']['name']}-{ordinal}"
        names = []
        for service in (item for item in objects.values() if item["kind"] == "Service"):
            name = service["metadata"]["name"]
            if name == stateful_set["spec"]["serviceName"]:
                names.append(f"{pod}.{name}")
            elif ordinal == 0:
                names.append(name)
        aliases = [f"--network-alias={name}{suffix}" for name in names for suffix in DNS_SUFFIXES]
        claim = {"name": "data", "persistentVolumeClaim": {"claimName": f"data-{pod}"}}
        spec = template["spec"] | {"volumes": [claim, *template["spec"]["volumes"]]}
        (container,) = spec["containers"]
        run(*self.docker_run(template["metadata"] | {"name": pod}, spec, container, "--detach", *aliases))
        self.running[pod] = spec
        return pod

    def run_to_completion(self, name, template, stdin=b""):
        """Runs the only container of a pod, and returns its output."""
        (container,) = template["spec"]["containers"]
        options = ["--rm", f"--interactive={container.get('stdin', False)}"]
        command = self.docker_run(template["metadata"] | {"name": name}, template["spec"], container, *options)
        result = subprocess.run(command, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        if result.returncode != 0:
            raise CommandError(result.stdout.decode())
        return result.stdout.decode()

    def stop(self, pod):
        """Ends a pod within its grace period, and returns the exit code."""
        grace = self.running.pop(pod)["terminationGracePeriodSeconds"]
        run("docker", "stop", "-t", grace, self.container(pod))
        code = run("docker", "wait", self.container(pod))
        run("docker", "rm", self.container(pod))
        return int(code)

    def kill(self, *pods):
        for pod in pods:
            del self.running[pod]
            run("docker", "rm", "--force", self.container(pod))

    def portcullis(self, pod, *arguments, stdin=""):
        return run("docker", "exec", "--interactive", self.container(pod), "portcullis", *arguments, stdin=stdin)

    def address(self, pod):
        return run("docker", "inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.container(pod)).strip()

    def request(self, pod, url, *options):
        """Sends a request to a pod, whatever host the URL has. Returns the status."""
        options = ["--silent", "--show-error", "--noproxy", "*", "--max-time", "10", "--output", os.devnull, *options]
        return int(run("curl", *options, "--write-out", "%{http_code}", "--connect-to", f"::{self.address(pod)}:", url))

    def probe(self, pod, kind):
        """Returns the status of a probe. Like a kubelet, it does not verify the certificate."""
        (container,) = self.running[pod]["containers"]
        request = container[kind]["httpGet"]
        (port,) = [port["containerPort"] for port in container["ports"] if port["name"] == request["port"]]
        url = f"{request.get('scheme', 'HTTP').lower()}://{self.address(pod)}:{port}{request['path']}"
        return self.request(pod, url, "--insecure")

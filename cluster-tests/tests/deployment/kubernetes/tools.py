"""Runs helm and kubectl for the tests in this folder."""

import json
import subprocess
import tempfile
import time
from pathlib import Path

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
CHART = ROOT / "deploy/helm/portcullis"
MANIFESTS = ROOT / "deploy/kubernetes"
EVERYTHING = yaml.safe_load((HERE / "everything.yaml").read_text())


class CommandError(Exception):
    """A command has failed. The text is what it has printed."""


def run(*command, stdin=""):
    result = subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise CommandError(result.stdout + result.stderr)
    return result.stdout


def helm(*arguments, values):
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(values, file)
        file.flush()
        return run("helm", *arguments, "--values", file.name)


def by_name(text):
    """The objects of a YAML file, with keys such as `Service/portcullis`."""
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in yaml.safe_load_all(text) if item}


def wait_for(what, probe, expected=True):
    """Repeats `probe` until it returns `expected`. A command that fails counts as another result."""
    deadline = time.monotonic() + 90
    while True:
        try:
            found = probe()
        except CommandError as error:
            found = error
        if found == expected:
            return
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: expected {expected!r}, found {found!r}")
        time.sleep(0.2)

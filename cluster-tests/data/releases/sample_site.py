"""Gives a sample its sites. One of them follows it, and another one has stopped following."""

import json
import subprocess
from pathlib import Path

from sample_node import Node, wait_for

NAME = "plant"
CERTIFIED = "certified"
# A site records the difference to the clock of its centre if that is more than a minute.
CLOCK_AHEAD_S = -300


def add_sites(centre: Node, name: str) -> None:
    """Leaves a site with earlier terms and a previous key, and a deleted site."""
    centre.run("site", "create", name, "--group", "sensors", "--max-offline", "30d")
    centre.run("site", "update", name, "--group", "sensors", "--group", name)
    centre.run("site", "rotate", name)
    centre.run("site", "create", f"closed-{name}", "--namespace", "acme")
    centre.run("site", "delete", f"closed-{name}", "--yes")


def authority_file(centre: Node) -> Path:
    return centre.data / "secrets/ca.pem"


def add_certificates(centre: Node) -> str:
    """Adds an authenticator whose CA is a file, which only the centre has. Returns the certificate of a device."""

    def issue(name: str, *options: str) -> str:
        command = ["openssl", "req", "-x509", "-newkey", "ed25519", "-noenc", "-days", "36500", "-subj", f"/CN={name}"]
        command += ["-keyout", f"{name}.key", "-out", f"{name}.pem", *options]
        subprocess.run(command, cwd=centre.folder, capture_output=True, check=True)
        return (centre.folder / f"{name}.pem").read_text()

    authority_file(centre).parent.mkdir(exist_ok=True)
    authority_file(centre).write_text(issue("ca"))
    centre.add_authenticator({"mechanism": "certificate", "cacertfile": "file:ca.pem"})
    centre.run("authenticator", "move", "certificate", "front")
    centre.run("user", "create", CERTIFIED, "--authenticator", "certificate", "--group", "sensors")
    # A site of the group lacks this user, and learns that it has no pin.
    centre.run("user", "create", "outsider", "--authenticator", "certificate")
    return issue(CERTIFIED, "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE")


def copy_from(centre: Node, site: Node, name: str, *terms: str) -> str:
    """Creates a site, and returns its token when the centre knows that the copy is complete."""
    token: str = centre.documents("site", "create", name, "--max-offline", "30d", *terms)[0]["token"]
    file = site.folder / "token"
    file.write_text(token)
    endpoint = f"http://{centre.addresses['api']}"
    site.run("site", "follow", endpoint, "--token-file", str(file), "--replace", "--yes")
    wait_for(lambda: centre.documents("site", "get", name)[0].get("upToDateAt"))
    return token


def copy_a_group(centre: Node, site: Node, name: str) -> str:
    """Returns the id of the machine."""
    copy_from(centre, site, name, "--group", "sensors", "--secrets-of", "jwt")
    machine: str = centre.documents("site", "get", name)[0]["machines"][0]["id"]
    return machine


def follow_and_leave(centre: Node, site: Node, name: str) -> None:
    """The site follows three times, and keeps its limits in the end. The centre forgets the first two machines."""
    machine = copy_a_group(centre, site, f"deleted-{name}")
    site.run("site", "unfollow", "--lift-limits", "--yes")
    centre.run("site", "delete", f"deleted-{name}", "--yes")
    centre.run("site", "forget", f"deleted-{name}", machine, "--yes")

    machine = copy_a_group(centre, site, f"forgotten-{name}")
    site.run("site", "unfollow", "--yes")
    centre.run("site", "forget", f"forgotten-{name}", machine, "--yes")

    copy_a_group(centre, site, f"left-{name}")
    site.run("site", "unfollow", "--yes")


def follow(centre: Node, site: Node) -> str:
    """The snapshot of the site gets its first copy, and its log each kind of update. Returns the token of the site."""
    centre.run("user", "create", "revoked", "--password-stdin", text="revoked")
    site.set_clock_ahead(CLOCK_AHEAD_S)
    site.found()
    token = copy_from(centre, site, NAME, "--secrets-of", "jwt")
    site.run("ban", "add", "--username", "eve", "--username", "digest", "--reason", "by the site")
    site.run("cluster", "snapshot")
    centre.run("user", "create", "copied later", "--password-stdin", text="later")
    wait_for(lambda: site.run("user", "get", "copied later"))
    # With a wrong clock, `status --wait` would never find the site ready.
    site.set_clock_ahead(0)
    revoke_during_a_large_update(centre, site)
    update_without_a_file(centre, site)
    return token


def revoke_during_a_large_update(centre: Node, site: Node) -> None:
    """The update takes several pages, so the site puts the revocations in force before it."""
    site.stop()
    rules = [f"deny all {number}/{'x' * 500}" for number in range(10)]
    names = [f"large-{number}" for number in range(20)]
    file = centre.folder / "large.json"
    file.write_text(json.dumps({"groups": dict.fromkeys(names, rules)}))
    centre.run("apply", "-f", str(file))
    centre.run("user", "disable", "revoked")
    centre.run("ban", "add", "--username", "overtaking")
    site.restart()
    wait_for(lambda: all(name in site.run("rules", "list") for name in names))
    for name in names:
        centre.run("rules", "set", "--group", name, "--no-rules", "--yes")


def update_without_a_file(centre: Node, site: Node) -> None:
    """The centre starts without its CA. The site takes an update from it, and keeps that file."""
    authority = authority_file(centre).read_text()
    centre.stop()
    authority_file(centre).unlink()
    centre.start()
    wait_for(lambda: centre.run("user", "create", "without file", "--password-stdin", text="without"))
    wait_for(lambda: site.run("user", "get", "without file"))
    authority_file(centre).write_text(authority)
    centre.restart()
    centre.run("user", "create", "with file", "--password-stdin", text="with")
    wait_for(lambda: site.run("user", "get", "with file"))

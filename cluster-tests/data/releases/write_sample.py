"""Writes the test data of a stored format with the program of its release.

Usage: python3 write_sample.py PROGRAM FOLDER

The sample of a site of that cluster goes to FOLDER-site, and that of a former site to FOLDER-former-site.
"""

import hashlib
import json
import sys
import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sample_colleagues import add_seen_secrets
from sample_connections import Brokers
from sample_node import JWT_SECRET, Node, token, wait_for
from sample_sign_in import Vault, add_second_factor
from sample_site import (
    CLOCK_AHEAD_S,
    add_certificates,
    add_sites,
    authority_file,
    follow,
    follow_and_leave,
)

BUILT_IN = "password_based:built_in_database"
ACCOUNT = ("ann", "a long sample password")
# Of the password "U*U", from crypt(3).
BCRYPT = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
# Fields of the output that depend on the time or on the node that answers.
VARYING = {"lastUsedAt", "warnings", "staleness", "node", "sessions", "nextPageToken", "lastLogin", "oldPasswordUntil"}
# A restore changes the state of each site.
VARYING |= {"state"}


@dataclass
class Credentials:
    """The tests need these secrets of a sample, besides its admin key."""

    client_keys: list[str]
    second_factors: list[dict[str, str]]
    certificate: str


@dataclass
class Nodes:
    centre: Node
    # These two join the centre, and are removed again.
    second: Node
    third: Node
    site: Node
    former_site: Node


def add_authenticators(node: Node) -> None:
    (node.data / "bootstrap").mkdir()
    (node.data / "bootstrap/first.csv").write_text("user_id,password\nfirst,from the file\n")
    algorithm = {"name": "sha256", "salt_position": "prefix"}
    built_in = {"mechanism": "password_based", "backend": "built_in_database", "password_hash_algorithm": algorithm}
    node.add_authenticator(built_in | {"bootstrap_file": "first.csv", "bootstrap_type": "plain"})
    node.add_authenticator(built_in | {"chain": "tcp:office", "user_id_type": "clientid"})
    node.add_authenticator({"mechanism": "scram", "backend": "built_in_database"})
    jwt = {"mechanism": "jwt", "algorithm": "hmac-based", "secret": JWT_SECRET}
    node.add_authenticator(jwt | {"precondition": "username == 'token'"})
    node.run("authenticator", "move", "jwt", "front")
    # No server listens on this port.
    remote = {"mechanism": "password_based", "chain": "tcp:remote"}
    request = {"method": "post", "url": "http://127.0.0.1:1/", "body": {"username": "${username}"}}
    node.add_authenticator(remote | {"backend": "http", "cache": {"enable": True}} | request)
    query = "SELECT password_hash FROM users WHERE name = ${username}"
    database = {"server": "127.0.0.1:1", "database": "mqtt", "username": "reader", "password": "sample", "query": query}
    node.add_authenticator(remote | {"backend": "postgresql", "enable": False} | database)
    wait_for(lambda: node.run("user", "get", "first"))


def join(node: Node, new: Node) -> None:
    (new.folder / "token").write_text(node.run("cluster", "join-token"))
    new.start("--join", node.addresses["peer"], "--join-token-file", str(new.folder / "token"))
    new.key = node.key
    wait_for(lambda: new.run("status", "--wait", "5s"))


def remove_a_stopped_node(node: Node, third: Node) -> None:
    """Leaves a removal that the node has not confirmed."""
    third.stop()
    wait_for(lambda: node.run("--output", "json", "cluster", "remove", "3"))


def remove_a_compromised_node(node: Node, second: Node) -> None:
    """Leaves a retired node, a revoked shared secret, and new keys."""
    wait_for(lambda: node.run("--output", "json", "cluster", "remove", "2", "--compromised"))
    second.stop()
    wait_for(lambda: "all records use the newest data key" in (node.folder / "node.log").read_text())


def add_a_fleet(node: Node) -> None:
    """Writes the records that format 2 has added."""
    node.run("user", "create", "tied", "--password-stdin", "--client-id", "tied-1", "--group", "sensors", text="old")
    node.run("user", "rotate", "tied", "--password-stdin", "--overlap", "366d", text="tied")
    node.run("user", "create", "ada", "--namespace", "acme", "--password-stdin", text="acme")
    node.run("rules", "set", "--username", "token", "deny all secret")
    node.run("ban", "add", "--username", "eve", "--address", "203.0.113.0/24", "--reason", "stolen")
    (node.folder / "groups.yaml").write_text("groups: {sensors: [allow publish data]}")
    node.run("apply", "-f", str(node.folder / "groups.yaml"))
    node.run("rules", "set", "--namespace", "gone", "allow all gone/#")
    node.run("namespace", "delete", "gone", "--yes")


def add_sources(node: Node) -> None:
    """Adds the kinds of authenticator that format 3 has added."""
    node.add_authenticator({"mechanism": "anonymous", "chain": "tcp:guests"})
    blocks = [{"when": "clientid == 'mosquitto guest'", "rules": ["allow publish data"]}]
    node.add_authenticator({"mechanism": "rules", "backend": "list", "chain": "tcp:guests", "blocks": blocks})
    node.run("rules", "set", "--chain", "tcp:guests", "--group", "anonymous", "allow publish open")
    source = {"mechanism": "rules", "chain": "tcp:remote", "enable": False}
    request = {"method": "post", "url": "http://127.0.0.1:1/", "body": {"topic": "${topic}"}}
    node.add_authenticator(source | {"backend": "http"} | request)


def change_version_3_records(node: Node, name: str) -> None:
    """Writes the fields and records that format 3 has added. The snapshot gets them once, and the log after it again."""
    node.run("authenticator", "purge-cache", "jwt")
    prefix = "${namespace}/" + name
    node.run("rules", "set", "--chain", "tcp:office", "--forgotten", "deny", "--client-id-prefix", prefix)
    node.run("address", "exempt", f"10.{len(name)}.0.0/16")

    # A merge that lifts a restriction, and a change with old and new values.
    node.run("user", "create", name, "--password-stdin", "--disabled", "--group", "sensors", text=name)
    merge = ["--format", "csv", "--on-conflict", "merge", "--type", "plain", "--yes"]
    node.run("user", "import", "-", *merge, text=f"user_id,password,disabled\n{name},{name},false\n")
    node.run("user", "update", name, "--client-id", name)

    # The first `apply` finds the group equal to its file.
    node.run("rules", "set", "--group", name, "allow publish data")
    (node.folder / "match.yaml").write_text(f"groups: {{{name}: [allow publish data]}}")
    node.run("apply", "-f", str(node.folder / "match.yaml"))
    node.run("rules", "set", "--group", f"gone-{name}", "allow publish data")
    node.run("rules", "set", "--group", f"gone-{name}", "--no-rules", "--yes")

    # A deleted namespace that gets a user again.
    node.run("rules", "set", "--namespace", name, "allow all data")
    node.run("namespace", "delete", name, "--yes")
    node.run("user", "create", "again", "--namespace", name, "--password-stdin", text="again")


def change_version_4_records(node: Node, vault: Vault, name: str) -> None:
    """Writes the fields and records that format 4 has added. It follows `change_version_3_records`."""
    node.run("settings", "set", "--admit-during-outage", "true")
    node.run("rules", "set", "--chain", "tcp:office", "--tenant-topics", "shared", "deny all $everything")
    node.run("ban", "add", "--username", f"banned-{name}", "--no-tenants")
    (node.folder / "bans.ndjson").write_text(json.dumps({"username": f"filed-{name}"}))
    (node.folder / "bans.yaml").write_text("bans: bans.ndjson")
    node.run("apply", "-f", str(node.folder / "bans.yaml"))

    node.run("user", "create", f"bulk-{name}", "--password-stdin", "--attribute", f"batch={name}", text="bulk")
    batch = ["--attribute", f"batch={name}", "--yes"]
    node.run("user", "bulk", "add-group", "sensors", *batch)
    node.run("user", "bulk", "rotate", "--overlap", "366d", "--passwords", str(node.folder / f"{name}.csv"), *batch)

    node.run("operator", "account", "invite", f"invited-{name}", "--role", "viewer")
    vault.sign_in(node, name)
    add_sites(node, name)


def change_twins(node: Node, name: str) -> None:
    """Sends each command that can have twins. Only the dashboard keeps a deleted user and its twin for a while."""
    twin = f"twin-{name}"
    for user in [twin, f"deleted-{twin}", f"bulk-{twin}", f"restorable-{twin}"]:
        node.run("user", "create", user, "--password-stdin", "--scram", "--attribute", f"twin={user}", text="first")
    node.run("user", "update", twin, "--twins", "--password-stdin", text="second")
    merge = ["--format", "csv", "--on-conflict", "merge", "--type", "plain", "--yes"]
    node.run("user", "import", "-", "--twins", *merge, text=f"user_id,password\n{twin},third\n")
    node.run("user", "rotate", twin, "--twins", "--password-stdin", "--overlap", "366d", text="twin")
    node.run("user", "bulk", "add-group", "sensors", "--twins", "--attribute", f"twin={twin}", "--yes")
    node.run("user", "bulk", "delete", "--twins", "--attribute", f"twin=bulk-{twin}", "--yes")
    node.run("user", "delete", f"deleted-{twin}", "--twins", "--yes")
    session = node.post("/login", {"username": ACCOUNT[0], "password": ACCOUNT[1]})
    node.post(f"/authenticators/{BUILT_IN}/users/restorable-{twin}/delete", {"scope": "all"}, session)


def change_version_5_records(nodes: Nodes, vault: Vault, name: str) -> None:
    """Writes the fields and records that format 5 has added. Each write of a single node in its first hour has a doubtful time."""
    centre = nodes.centre
    change_twins(centre, name)
    add_seen_secrets(centre, vault, ACCOUNT, name)
    centre.run("site", "create", f"tenant-{name}", "--namespace", f"tenant-{name}")
    centre.run("namespace", "delete", f"tenant-{name}", "--yes")
    follow_and_leave(centre, nodes.former_site, name)


def strengthen_a_hash(node: Node) -> None:
    """A login replaces the weak hash of a user, whose record then has a digest of it."""
    database = {"mechanism": "password_based", "backend": "built_in_database", "chain": "tcp:strong"}
    node.add_authenticator(database | {"password_hash_algorithm": {"name": "bcrypt", "salt_rounds": 5}})
    user = ["weak", "--chain", "tcp:strong"]
    node.run("user", "create", *user, "--password-stdin", "--algorithm", "sha256", text="weak")
    node.run("login", "--username", "weak", "--listener", "tcp:strong", "--password-stdin", text="weak")
    wait_for(lambda: "bcrypt" in node.run("user", "get", *user))


def fill(nodes: Nodes, vault: Vault) -> Credentials:
    """Writes every kind of record."""
    node = nodes.centre
    add_authenticators(node)
    ada = ["--superuser", "--scram", "--attribute", "site=nörth", "--expires-at", "2200-01-01T00:00:00Z"]
    node.run("user", "create", "ada", "--password-stdin", *ada, text="lovelace")
    node.run("user", "create", "zoë m", "--password-stdin", "--rule", "deny publish devices/#", text="zwei drei")
    node.run("user", "create", "off", "--password-stdin", "--disabled", text="off")
    node.run("user", "create", "argon", "--password-stdin", "--algorithm", "argon2id", text="slow")
    node.run("user", "create", "sensor", "--password-stdin", "--chain", "tcp:office", text="office")
    digest = hashlib.sha256(b"saltdigest").hexdigest()
    rows = f"user_id,password_hash,salt\ndigest,{digest},salt\nblowfish,{BCRYPT},\ngone,{digest},salt\n"
    node.run("user", "import", "-", "--format", "csv", text=rows)
    node.run("operator", "account", "create", ACCOUNT[0], "--role", "admin", "--password-stdin", text=ACCOUNT[1])
    limits = ["--role", "client", "--expires", "36500d"]
    broker = node.documents("operator", "create", "broker", *limits, "--from", "127.0.0.0/8")[0]
    node.run("operator", "create", "proxy", *limits, "--adapter", "envoy", "--certificate-sha256", "ab" * 32)
    node.run("rules", "set", "allow all devices/${username}/#")
    node.run("settings", "set", "--no-authenticator", "deny", "--max-staleness", "10m")
    add_a_fleet(node)
    add_sources(node)
    change_version_3_records(node, "early")
    vault.become_provider_of(node)
    change_version_4_records(node, vault, "early")
    second_factors = [add_second_factor(node, "bob")]
    strengthen_a_hash(node)
    certificate = add_certificates(node)
    change_version_5_records(nodes, vault, "early")
    node.run("cluster", "snapshot")
    nodes.former_site.run("cluster", "snapshot")

    join(node, nodes.second)
    join(node, nodes.third)
    remove_a_stopped_node(node, nodes.third)
    remove_a_compromised_node(node, nodes.second)
    change_version_3_records(node, "after-snapshot")
    change_version_4_records(node, vault, "after-snapshot")
    change_version_5_records(nodes, vault, "after-snapshot")
    second_factors.append(add_second_factor(node, "carol"))
    node.run("user", "create", "late", "--password-stdin", text="old")
    node.run("user", "update", "late", "--password-stdin", text="late")
    node.run("rules", "set", "deny subscribe secret/#", "allow all devices/${username}/#", "--no-match", "deny")
    node.run("settings", "set", "--detailed-reasons", "true", "--session-lifetime", "24h")
    node.run("settings", "set", "--guess-limit-unknown", "3")
    rotated = node.documents("operator", "rotate", broker["operator"]["id"], "--expires", "36500d")[0]
    session = node.post("/login", {"username": ACCOUNT[0], "password": ACCOUNT[1]})
    node.post(f"/authenticators/{BUILT_IN}/users/gone/delete", {}, session)
    return Credentials([rotated["apiKey"]], second_factors, certificate)


def without_varying(value: Any) -> Any:
    if isinstance(value, list):
        return [without_varying(item) for item in value]
    if isinstance(value, dict):
        return {name: without_varying(item) for name, item in value.items() if name not in VARYING}
    return value


# The lists that a site has too.
LISTS = [
    "user list",
    "user list --authenticator scram:built_in_database",
    "user list --authenticator certificate",
    "user list --namespace acme",
    "authenticator list",
    "namespace list",
    "operator list",
    "operator account list",
    "ban list",
    "rules list",
    "rules get",
    "settings get",
    "audit changes --limit 1000",
]
LISTS_OF_CENTRE = [
    *LISTS,
    "user list --chain tcp:office",
    "user list --chain tcp:strong",
    "authenticator list --chain tcp:guests",
    "authenticator history jwt",
    "operator sign-in get",
    "rules get --chain tcp:office",
    "rules history",
    "settings history",
    "site get early",
    "site get after-snapshot",
    "site get seen-early",
    "site get forgotten-early",
    "site get forgotten-after-snapshot",
    "audit list --actor ann",
]


def record(node: Node, lists: list[str], credentials: Credentials) -> list[dict[str, Any]]:
    """Runs the commands that later releases must answer alike."""
    reads = [(command.split(), "") for command in lists]
    passwords = {"ada": "lovelace", "zoë m": "zwei drei", "off": "off", "argon": "slow", "first": "from the file"}
    passwords |= {"digest": "digest", "blowfish": "U*U", "gone": "digest", "late": "late"}
    passwords |= {"tied": "tied", "bulk-early": "bulk", "copied later": "later"}
    passwords["token"] = token({"exp": 7_000_000_000})
    login = ["login", "--password-stdin", "--username"]
    reads += [([*login, name], password) for name, password in passwords.items()]
    reads += [([*login, "late"], "old"), ([*login, "ada", "--scram", "sha256"], "lovelace")]
    reads.append(([*login, "any", "--client-id", "sensor", "--listener", "tcp:office"], "office"))
    reads += [(["--api-key", key, *login, "ada"], "lovelace") for key in credentials.client_keys]
    for name in ["twin-early", "twin-after-snapshot"]:
        reads += [([*login, name], "twin"), ([*login, name, "--scram", "sha256"], "twin")]
    reads.append(([*login, "revoked"], "revoked"))
    reads.append((["login", "--certificate", "/dev/stdin"], credentials.certificate))
    for name in ["late", "zoë m"]:
        reads.append((["authorize", "--username", name, "publish", f"devices/{name}/state", "other"], ""))
    recorded = []
    for arguments, text in reads:
        output = without_varying(node.documents(*arguments, text=text))
        for document in output:
            # The revision of the node, the ticket that has it too, and the random signature of a SCRAM exchange.
            for name in ["revision", "ticket", "authData"]:
                document.pop(name, None)
        needs_folder = arguments[:2] == ["audit", "list"]
        recorded.append({"arguments": arguments, "input": text, "output": output, "needs_folder": needs_folder})
    return recorded


def without_owner(file: tarfile.TarInfo) -> tarfile.TarInfo | None:
    file.uid, file.gid, file.uname, file.gname = 0, 0, "", ""
    return None if file.name.endswith("/reserve") else file


def write_json(file: Path, value: dict[str, Any]) -> None:
    file.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n")


def write_sample(node: Node, lists: list[str], credentials: Credentials, output: Path) -> None:
    output.mkdir(parents=True)
    # A node writes who has logged in when it stops. So the second time changes nothing.
    record(node, lists, credentials)
    node.restart()
    reads = record(node, lists, credentials)
    status = node.documents("cluster", "status")[0]["nodes"][0]
    node.stop()
    with tarfile.open(output / "data.tar.gz", "w:gz") as archive:
        archive.add(node.data, ".", filter=without_owner)
    expected = {"revision": int(status["appliedIndex"]), "state_hash": status["stateHash"], "account": ACCOUNT}
    write_json(output / "expected.json", expected | {"second_factors": credentials.second_factors, "reads": reads})
    (output / "admin-key").write_text(node.key + "\n")
    # A backup writes a snapshot. The folder must have a log after its own.
    node.restart()
    node.run("cluster", "backup", str(output / "backup.snap"))
    (output / "root-key").write_text(node.run("cluster", "export-root-key"))


def write_samples(nodes: Nodes, vault: Vault, output: Path) -> None:
    centre, site = nodes.centre, nodes.site
    centre.found()
    nodes.former_site.set_clock_ahead(CLOCK_AHEAD_S)
    nodes.former_site.found()
    credentials = fill(nodes, vault)
    brokers = Brokers(centre)
    brokers.connect_clients()
    site_token = follow(centre, site)
    for node in [site, nodes.former_site]:
        node.run("operator", "account", "create", ACCOUNT[0], "--role", "admin", "--password-stdin", text=ACCOUNT[1])
    # By its slow clock, the certificate would not be valid yet.
    nodes.former_site.set_clock_ahead(0)
    nodes.former_site.restart()
    of_sites = Credentials([], [], credentials.certificate)
    write_sample(nodes.former_site, LISTS, of_sites, output.with_name(f"{output.name}-former-site"))
    nodes.former_site.stop()

    # Each side is recorded while the other is stopped, so that its state stands still.
    centre.stop()
    site_output = output.with_name(f"{output.name}-site")
    write_sample(site, LISTS, of_sites, site_output)
    (site_output / "token").write_text(site_token + "\n")
    site.stop()
    centre.restart()
    write_sample(centre, LISTS_OF_CENTRE, credentials, output)
    write_json(output / "connections.json", brokers.record())
    (output / "ca.pem").write_text(authority_file(centre).read_text())


def main() -> None:
    program, output = sys.argv[1:]
    if Path(output).exists():
        sys.exit(f"{output} exists. The sample of a release is never written again: name a new folder.")
    with tempfile.TemporaryDirectory() as folder:
        is_founder = {"centre": True, "second": False, "third": False, "site": True, "former-site": True}
        nodes = [Node(program, Path(folder) / name, founds) for name, founds in is_founder.items()]
        vault = Vault()
        try:
            write_samples(Nodes(*nodes), vault, Path(output))
        finally:
            vault.stop()
            for node in nodes:
                node.stop()


if __name__ == "__main__":
    main()

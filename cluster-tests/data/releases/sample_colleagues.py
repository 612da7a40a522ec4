"""Lets colleagues make secrets. From format 5 on, each secret records who has seen it."""

from sample_node import Node
from sample_sign_in import PASSWORD, PROVIDER_ADMIN, Vault, text_in

FOR_GOOD = ["--expires", "36500d"]


def create_key(node: Node, session: str, name: str, role: str) -> str:
    fields = {"key_name": name, "key_role": role, "key_expiry": "never", "key_confirmation": PASSWORD}
    return text_in(node.page("/operators/keys", fields, session).body, r'id="key">([^<]+)')


def add_seen_secrets(node: Node, vault: Vault, admin: tuple[str, str], name: str) -> None:
    """`admin` sets the password of a colleague, whose API key then makes each kind of secret."""
    session = node.post("/login", {"username": admin[0], "password": admin[1]})
    colleague = f"lead+{name}"
    fields = {"name": colleague, "role": "admin", "password": PASSWORD, "confirmation": admin[1]}
    node.post("/operators/accounts", fields, session)
    session = node.post("/login", {"username": colleague, "password": PASSWORD})
    with_key = ["--api-key", create_key(node, session, f"lead-{name}", "admin")]

    created = node.documents(*with_key, "operator", "create", f"seen-{name}", "--role", "viewer", *FOR_GOOD)[0]
    node.run(*with_key, "operator", "rotate", created["operator"]["id"], *FOR_GOOD)
    node.run(*with_key, "operator", "account", "invite", f"guest+{name}", "--role", "viewer")
    node.run(*with_key, "site", "create", f"seen-{name}", "--group", "sensors")
    node.run(*with_key, "site", "rotate", f"seen-{name}")

    create_key(node, vault.sign_in(node, PROVIDER_ADMIN), f"provider-{name}", "viewer")

"""Gives a sample its sites, and lets one of them copy it."""

from sample_node import Node, wait_for

NAME = "plant"


def add_sites(centre: Node, name: str) -> None:
    """Leaves a site with earlier terms and a previous key, and a deleted site."""
    centre.run("site", "create", name, "--group", "sensors", "--max-offline", "30d")
    centre.run("site", "update", name, "--group", "sensors", "--group", name)
    centre.run("site", "rotate", name)
    centre.run("site", "create", f"closed-{name}", "--namespace", "acme")
    centre.run("site", "delete", f"closed-{name}", "--yes")


def follow(centre: Node, site: Node) -> str:
    """The snapshot of the site gets its first copy, and its log an update. Returns the token of the site."""
    terms = ["--secrets-of", "jwt", "--max-offline", "30d"]
    token: str = centre.documents("site", "create", NAME, *terms)[0]["token"]
    file = site.folder / "token"
    file.write_text(token)
    site.found()
    site.run("site", "follow", f"http://{centre.addresses['api']}", "--token-file", str(file))
    wait_for(lambda: site.run("user", "get", "ada"))
    site.run("ban", "add", "--username", "eve", "--username", "digest", "--reason", "by the site")
    site.run("cluster", "snapshot")
    centre.run("user", "create", "copied later", "--password-stdin", text="later")
    wait_for(lambda: site.run("user", "get", "copied later"))
    return token

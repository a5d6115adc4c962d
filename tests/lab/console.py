"""The web console of a sandbox."""

import json

from tests.lab.harness import LONG, await_true


def find(lab, *words):
    """What `bob ui` says of it, with a new link and its `code`."""
    found = json.loads(lab.bob("ui", "--cluster", lab.sandbox.name, "-o", "json", *words).stdout)
    return found["web"] | {"code": found["web"]["link"].partition("#")[2]}


def await_sockets(lab):
    """The agents of the servers install them a moment after `bob init`."""
    script = "systemctl is-active bob-web.socket"
    nodes = json.loads((lab.folder / "context.json").read_text())["nodes"]
    for node in (each for each in nodes if each["server"]):
        await_true(
            lambda name=node["name"]: lab.on(name, script, check=False).strip() == "active",
            what="the console's socket", deadline=LONG,
        )  # fmt: skip


def operator(lab):
    from tests.web import Script  # with Selenium and FastAPI

    web = find(lab)
    return Script(web["link"].partition("/login")[0], web["ca_file"], code=web["code"])

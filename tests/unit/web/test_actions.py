"""Actions record the CLI's operations, with their user."""

import shlex

import typer

from bob import __main__ as main
from bob.actions.registry import ACTIONS
from bob.keys import ACTION_INPUTS, AUDIT
from bob.operations.record import ConsulStore
from bob.projects import approvals
from bob.whatif.scenario import after, parse


def recorded(fleet):
    return ConsulStore(fleet.consul).list()


def test_a_safety_check_refuses_until_it_is_accepted(fleet, admin):
    fleet.seen = after(fleet.seen, parse("n3", fleet.seen))
    checks = admin.act("maintain", query="dry_run=true", node="n2")["checks"]
    assert "--accept quorum-loss" in admin.act("maintain", 409, node="n2")["cure"]
    assert not recorded(fleet)
    assert not fleet.consul.kv.keys(AUDIT)
    done = admin.act("maintain", query="&".join(f"accept={c['name']}" for c in checks), node="n2")
    (operation,) = recorded(fleet)
    assert operation.params == {"deadline": 600, "leave_vms": False}
    assert operation.requested_by == "operator (web)"
    task = admin.get(f"/tasks/{done['task']}")
    assert task["command"].startswith("bob maintain n2 --accept quorum-loss")
    assert (task["user"], task["state"]) == ("operator", "pending")


def test_secrets_reach_only_the_robot(fleet, alpha, vm):
    answer = alpha.act("vm-password", vm=vm["id"], password="hunter2")
    alpha.act("vm-password", 409, vm=vm["id"], password="hunter2")  # the VM is held
    for secret in (b"hunter2", b"token-of-alpha"):
        holders = [each.key for each in fleet.consul.kv.list("") if secret in each.value]
        assert holders == [ACTION_INPUTS + answer["task"]]
    assert "hunter2" not in str(alpha.act("vm-password", 400, vm=vm["id"], password="hunter2" * 99))


def test_one_project_cannot_occupy_the_robot(alpha, admin):
    for number in range(4):
        alpha.act("launch", 200 if number < 3 else 409, name=f"new{number}")
    admin.act("launch", name="urgent")


def test_bad_input_is_named_and_records_nothing(fleet, admin):
    for action, body, words in (
        ("launch", {"name": "<b>"}, "not a valid VM name"),
        ("launch", {"name": "vm1"}, "already exists"),
        ("launch", {"memory": "2048"}, "Did you mean"),
        ("launch", {"key": "ssh-ed25519 AAAA"}, "SSH key"),
        ("launch", {"user_data": "hello"}, "not cloud-init"),
        ("launch", {"cores": 0}, "cores"),
        ("launch", {"image": "\ud800"}, "image"),
        ("launch", {"color": "red"}, "color"),
        ("maintain", {"node": "../x"}, "node"),
        ("maintain", {"node": "n99"}, "n99"),
        ("scale", {"service": "nova", "count": "many"}, "count"),
        ("silence", {"pattern": "a\nb"}, "pattern"),
        ("update", {}, "are unknown"),
        ("back-up", {}, "no backup target"),
    ):
        assert words in admin.act(action, 400, **body)["error"]
    assert not recorded(fleet)
    assert not fleet.consul.kv.keys(AUDIT)


def test_a_request_is_decided_once_and_as_it_was_read(fleet, alpha, admin):
    alpha.act("request-quota", cores=4)
    (read,) = approvals.read_all(fleet.consul)
    alpha.act("request-quota", cores=400, memory="1TB", reason="builds")
    admin.act("grant-quota", 400, request=read.id)
    (request,) = approvals.read_all(fleet.consul)
    alpha.act("grant-quota", 403, request=request.id)
    admin.act("grant-quota", request=request.id)
    assert (
        "operator has already granted"
        in admin.act("refuse-quota", 400, request=request.id)["error"]
    )
    assert request.wanted == "400 cores, 1024 GiB of memory"

    alpha.act("request-quota", cores=500)
    admin.act("grant-quota", 409, request=approvals.read_all(fleet.consul)[-1].id)
    assert [each.state for each in approvals.read_all(fleet.consul)] == ["granted", "pending"]


def test_the_cli_accepts_each_equivalent_command(admin, vm):
    values = {
        "vm": vm["id"], "project": vm["tenant_id"], "node": "n4", "service": "nova", "cores": 2,
        "name": "copy", "hard": True, "host": "n2", "leave_vms": True, "open": "80,443",
    }  # fmt: skip
    parsed = 0
    for name, kind in ACTIONS.items():
        fields = kind.model_fields.items()
        body = {key: values.get(key, "1") for key, f in fields if key in values or f.is_required()}
        assert admin.ask("GET", f"/actions/{name}").ok == ("admin" in kind.roles)
        answer = admin.ask("POST", f"/api/v1/actions/{name}?dry_run=true", json=body)
        assert answer.status_code < 500, name
        if answer.ok:
            _, *words = shlex.split(answer.json()["command"])
            command = typer.main.get_command(main.build_app(words))
            while hasattr(command, "commands"):
                command = command.commands[words.pop(0)]
            command.make_context("bob", words)
            parsed += 1
    assert parsed >= 20

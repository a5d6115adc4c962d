"""A cluster gets its old state back, and goes on with what its agents have now."""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any, BinaryIO, Literal

import pytest

from bob.clients.consul import Policy, Token
from bob.clients.http import Unreachable
from bob.errors import Permanent, ScopeHeld, UsageError
from bob.keys import CLUSTER_KEY, NODES, SECRETS_KEY
from bob.members.removal.traces import without_node
from bob.operations.file_store import alone
from bob.paths import write_private
from bob.provision.access import consul_access
from bob.provision.renewing import renewed
from bob.provision.secrets import Secrets, complete, dump, new_token
from bob.state.cluster_records import ClusterRecords, public_inventory
from bob.state.operator_context import Context
from bob.state.view import NodeSpec
from bob.upkeep.backup import run, sealing
from bob.upkeep.backup.run import guards
from bob.upkeep.recover.context import inventory_of
from inventory import Cluster, NetworkName
from inventory.model import ComputeHa, Versions
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import cluster

KEY = b"correct horse"
LABEL = sealing.Label("c1", "01ABC", "2026-01-01T00:00:00+00:00")


def keeping_vms(*names: str) -> Cluster:
    """A cluster with compute HA, in which these nodes run VMs."""
    nodes = tuple(
        node.model_copy(update={"roles": ("compute",) if node.name in names else ()})
        for node in cluster().nodes
    )
    return cluster().model_copy(update={"nodes": nodes, "compute_ha": ComputeHa()})


@pytest.mark.parametrize(
    ("present", "names"),
    [
        (keeping_vms("n4", "n5"), ["data-loss", "virtual-machines"]),
        (keeping_vms("n4", "n5").model_copy(update={"compute_ha": None}), ["data-loss"]),
        (keeping_vms("n4"), ["data-loss"]),
        (keeping_vms(), ["data-loss"]),
    ],
)
def test_a_compute_host_that_the_backup_does_not_know_is_a_guard(
    present: Cluster, names: list[str]
) -> None:
    assert [guard.name for guard in guards(present, keeping_vms("n4"), LABEL.made, {})] == names


def pack(members: dict[str, bytes], mode: Literal["w", "w:gz"]) -> io.BytesIO:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode=mode) as packed:
        for name, content in members.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            packed.addfile(entry, io.BytesIO(content))
    archive.seek(0)
    return archive


def snapshot() -> bytes:
    """One that holds no state; its raft was at index 50."""
    meta = b'{"Index": 50}'
    sums = f"{hashlib.sha256(meta).hexdigest()}  meta.json\n".encode()
    return pack({"meta.json": meta, "SHA256SUMS": sums}, "w:gz").read()


def backup(file: Path, inventory: Cluster, nomad: bytes = b"") -> Path:
    """A sealed backup."""
    members = {"consul-mgmt.snap": snapshot(), "nomad.snap": nomad or snapshot()}
    members["operator/inventory.json"] = inventory.model_dump_json().encode()
    with file.open("wb") as sink:
        sealing.seal(pack(members, "w"), sink, LABEL, KEY)
    return file


@pytest.mark.parametrize("given_up", [False, True])
def test_another_command_that_fetches_the_old_state_meanwhile_does_no_harm(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given_up: bool
) -> None:
    """Also when the first run breaks off; if it is given up, what is written later counts.

    The hosts were made anew, so Consul's index is far below that of the backup.
    """
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    monkeypatch.setitem(sealing.SCRYPT, "n", 2)
    context, present, former = Context.of(cluster(), ("n1",)), keeping_vms(), cluster()
    secrets, kept = complete(None, present), []

    def keep(inventory: Cluster, known: Secrets) -> None:
        write_private(context.folder / "inventory.json", inventory.model_dump_json().encode())
        write_private(context.folder / "secrets.json", dump(known))

    class Raft:
        def restore_snapshot(self, source: BinaryIO) -> None:
            keep(former, complete(None, former))
            write_records(index=40)

    def write_records(index: int) -> None:
        state.index = index
        consul.kv.put("bob/cluster", str(index))
        consul.kv.put("bob/secret/secrets.json", str(index))

    def keep_present(*given: Any) -> None:
        kept.append(given[2:])
        if len(kept) == 1:
            raise KeyboardInterrupt

    keep(present, secrets)
    write_private(context.folder / "cluster-id", LABEL.cluster_id.encode())
    state = ConsulState(SimClock())
    consul = FakeConsul(state)
    monkeypatch.setattr(consul, "acl", Acl(), raising=False)
    write_records(index=10)
    monkeypatch.setattr(Context, "management", lambda *_: consul)  # no other token is known there
    monkeypatch.setattr(run.content, "rafts", lambda _: {"consul-mgmt.snap": Raft()})
    monkeypatch.setattr(run.keys, "keep_present", keep_present)
    monkeypatch.setattr(run, "_await_healthy", lambda *_, **__: None)
    monkeypatch.setattr(run, "replace_missing", lambda _: 0)
    file = backup(tmp_path / "b", former)
    with pytest.raises(KeyboardInterrupt):
        run.restore(context, file, KEY, ["data-loss"], lambda _: None)
    agents_have = present, secrets
    if given_up:
        write_records(index=50)
        agents_have = inventory_of(context.folder), context.secrets()
    run.restore(context, file, KEY, ["data-loss"], lambda _: None)
    assert kept == [(present, secrets), agents_have]
    assert not (context.folder / "before-restore.json").exists()


def test_a_backup_with_a_torn_snapshot_is_refused_before_anything_is_put_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    monkeypatch.setitem(sealing.SCRYPT, "n", 2)
    context = Context.of(cluster(), ("n1",))
    write_private(context.folder / "cluster-id", LABEL.cluster_id.encode())
    file = backup(tmp_path / "b", cluster(), nomad=snapshot()[:-9])
    with pytest.raises(UsageError, match=r"nomad\.snap is incomplete"):
        run.restore(context, file, KEY, ["data-loss"], lambda _: None)


@pytest.mark.parametrize("content", [b"{", b"[]", b'{"bob/cluster": {}}'])
def test_a_damaged_file_of_a_restore_that_broke_off_is_told_of(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, content: bytes
) -> None:
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    context = Context.of(cluster(), ("n1",))
    write_private(context.folder / "inventory.json", cluster().model_dump_json().encode())
    write_private(context.folder / "secrets.json", dump(complete(None, cluster())))
    write_private(context.folder / "before-restore.json", content)
    consul = FakeConsul(ConsulState(SimClock()))
    monkeypatch.setattr(Context, "management", lambda *_: consul)
    with pytest.raises(UsageError, match=r"before-restore\.json is damaged"):
        run.keys.before(context, 0)


class Acl:
    """Tokens by accessor id. As in Consul no secret can be changed, and none is there twice."""

    def __init__(self) -> None:
        self.tokens: dict[str, str] = {}

    def accessors(self) -> frozenset[str]:
        return frozenset(self.tokens)

    def ensure_policy(self, policy: Policy) -> None:
        pass

    def ensure_token(self, token: Token) -> None:
        if self.tokens.get(token.accessor_id, token.secret_id) != token.secret_id:
            raise Permanent("exists with another secret")
        if token.accessor_id not in self.tokens and token.secret_id in self.tokens.values():
            raise Unreachable("500 Invalid Token: SecretID is already in use", sent=True)
        self.tokens[token.accessor_id] = token.secret_id

    def delete_token(self, accessor_id: str) -> None:
        self.tokens.pop(accessor_id, None)


@pytest.mark.parametrize("rotated", [0, 1, 5])
@pytest.mark.parametrize("back", [False, True])
def test_a_node_that_was_taken_out_since_does_not_stop_a_restore(
    monkeypatch: pytest.MonkeyPatch, rotated: int, back: bool
) -> None:
    """Else nobody would know the present tokens of anybody, however often it was run again."""
    monkeypatch.setattr(run.keys, "SECONDS", 0.0)
    monkeypatch.setattr(
        run.keys, "ClusterRecords", lambda client: ClusterRecords(client, lambda txn: txn.commit())
    )
    whole, acl, servers = cluster(), Acl(), ("n1",)
    consul = FakeConsul(ConsulState(SimClock()))
    former = complete(None, whole)
    for token in consul_access(whole, NetworkName.MGMT, servers, former).tokens:
        acl.ensure_token(token)
    old = set(acl.tokens.values())
    consul.kv.put(SECRETS_KEY, dump(former))
    consul.kv.put(CLUSTER_KEY, json.dumps(public_inventory(whole)))
    consul.kv.put(f"{NODES}n1", NodeSpec(role="server", zone="a").model_dump_json())
    known = without_node(former, "n5")
    if back:
        known = complete(known, whole)
    for _ in range(rotated):
        known = renewed(known, new_token)
    client = SimpleNamespace(kv=consul.kv, txn=consul.txn, acl=acl)
    context: Any = SimpleNamespace(management=lambda *_: client)
    upgraded = whole.model_copy(update={"versions": Versions(consul="1.99.0")})
    for _ in range(2):
        run.keys.keep_present(context, NetworkName.MGMT, upgraded, known)
    assert ClusterRecords(consul).cluster().versions.consul == "1.99.0"
    present = {token.get_secret_value() for token in known.bob_agents.values()}
    assert present <= set(acl.tokens.values())
    assert len(acl.tokens) == len(old)
    if rotated and back:
        assert not old & set(acl.tokens.values())


def test_a_restore_would_lock_out_who_missed_a_rotation_that_was_taken_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    context, acl, whole = Context.of(cluster(), ("n1",)), Acl(), keeping_vms("n4")
    monkeypatch.setattr(Context, "management", lambda *_: SimpleNamespace(acl=acl))
    former = complete(None, whole)
    secrets = renewed(former, new_token)

    def both_good(known: Secrets) -> bool:
        for token in consul_access(whole, NetworkName.MGMT, ("n1",), known).tokens:
            acl.ensure_token(token)
        return run.keys.some_are_old(context, whole, secrets)

    assert not both_good(secrets)
    assert both_good(former)
    found = list(guards(whole, whole, LABEL.made, {}, old_tokens=True))
    assert "old-tokens" in [guard.name for guard in found]
    write_private(context.folder / "before-restore.json", b"{}")
    assert not run.keys.some_are_old(context, whole, secrets), "they are those of the backup"


def test_two_restores_at_once_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Consul would be of one backup and Nomad of another."""
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    context = Context.of(cluster(), ("n1",))
    context.folder.mkdir(parents=True)
    with alone(context.folder, context.cluster), pytest.raises(ScopeHeld):
        run.restore(context, tmp_path / "b", KEY, (), lambda _: None)


@pytest.mark.parametrize("founded", [True, False])
def test_records_of_disks_are_not_rolled_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, founded: bool
) -> None:
    """A reinstalled cluster has none, and takes those of the backup."""
    monkeypatch.setenv("BOB_STATE", str(tmp_path))
    context, consul = Context.of(cluster(), ("n1",)), FakeConsul(ConsulState(SimClock()))
    write_private(context.folder / "inventory.json", cluster().model_dump_json().encode())
    write_private(context.folder / "secrets.json", dump(complete(None, cluster())))
    monkeypatch.setattr(Context, "management", lambda *_: consul)
    backups = [{"id": "20260101-000000", "node": "n1", "made": 1}] * founded
    present = {
        "bob/storage/ceph": json.dumps({"founded": founded}),
        "bob/secret/ceph/osd.new": "key",
        "bob/backups/mariadb": json.dumps({"backups": backups}),
    }
    for key, value in present.items():
        consul.kv.put(key, value)
    *_, document = run.keys.before(context, 0)
    for key in present:
        consul.kv.put(key, "of the backup")
    run.keys.keep_records(context, document)
    after = {key: consul.kv.get(key).value.decode() for key in present}
    assert after == (present if founded else dict.fromkeys(present, "of the backup"))

"""A shutdown continues after a host's failure, and shows it."""

from unittest.mock import Mock

import pytest
from rich.console import Console

from bob.commands._watch import screen
from bob.errors import Permanent
from bob.operations.engine import Engine
from bob.operations.file_store import FileStore
from bob.operations.record import Operation, State, new_id
from bob.operations.step import records_of
from bob.operations.watch import Sight, lines
from bob.power.operations import shutdown


class PowerCut(BaseException):
    pass


@pytest.fixture
def shut_down(monkeypatch, tmp_path):
    """Stop the guests, lose the leader in the next step, and return the finished record."""

    def run(results):
        def wait(host, *_):
            if isinstance(results[host], Exception):
                raise results[host]
            return {"boot": "b", "forced": results[host]}

        def lead():
            context = Mock(operation=store.read(made.id)[0], clock=Mock(now=lambda: 0.0))
            context.request.params, context.tasks.wait = {"grace": 1}, wait
            return Engine(store, steps(), Mock()).run(made.id, context)

        def steps():
            return shutdown.StopGuests(), shutdown.SetFlags()

        for name in ("recall", "note", "_has_rebooted"):
            monkeypatch.setattr(shutdown, name, lambda *_: None)
        monkeypatch.setattr(shutdown, "_alive", lambda _: [*results])
        monkeypatch.setattr(shutdown.start_order, "hold", Mock())
        monkeypatch.setattr(shutdown.storage, "working", Mock(side_effect=[PowerCut, None]))
        store, records = FileStore(tmp_path), records_of(steps())
        made = Operation(id=new_id(), kind="shutdown", target="a", scopes=("power",), steps=records)
        store.create(made)
        with pytest.raises(PowerCut):
            lead()
        return lead()

    return run


def test_failures_and_forced_vms_are_shown_after_the_boot(shut_down):
    done = shut_down({"n1": Permanent("n1: libvirt does not answer"), "n2": ["db"], "n3": []})
    assert done.state is State.DONE
    assert [each.warnings for each in done.steps] == [
        ("n1: libvirt does not answer", "VMs forced off (1): db"),
        (),
    ]
    assert "    warning: n1: libvirt does not answer" in lines(None, Sight(done), 0.0)
    with (terminal := Console(width=120)).capture() as shown:
        terminal.print(screen(Sight(done), 0.0))
    assert "! Shut the guests down" in shown.get() and "n1: libvirt does not" in shown.get()


def test_failures_of_many_hosts_are_counted(shut_down):
    done = shut_down({f"n{each}": Permanent(f"n{each}: no") for each in range(300)})
    assert done.steps[0].warnings[9:] == ("n9: no", "and 290 more")

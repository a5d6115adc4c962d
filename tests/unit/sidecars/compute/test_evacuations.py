from types import SimpleNamespace

import pytest

from sidecars.compute.evacuations import close_all_records


@pytest.mark.parametrize(
    ("vms", "passes"), [("", 1), ("web", 2), ("web web db web", 4), ("purged web web", 3)]
)
def test_one_start_closes_every_record_that_nova_can_close(vms, passes):
    records, calls = [SimpleNamespace(vm=vm, status="done") for vm in vms.split()], []

    class Manager:
        def _destroy_evacuated_instances(self, context, nodes):
            calls.append((context, nodes))
            found = {each.vm: each for each in records if each.status == "done"}
            for vm in found.keys() - {"purged"}:
                found[vm].status = "completed"
            return found

    close_all_records(Manager)
    assert Manager()._destroy_evacuated_instances("context", "nodes").keys() == {*vms.split()}
    assert {each.vm for each in records if each.status == "done"} <= {"purged"}
    assert calls == [("context", "nodes")] * passes

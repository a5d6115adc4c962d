import pytest

from sidecars.compute.allocations import fetch_only_when_needed

ALLOCATIONS = {"vm": {"allocations": {}}}


def patched(*, pci: bool):
    class Client:
        def get_allocations_for_provider_tree(self, context, nodename):
            return ALLOCATIONS

    class Tracker:
        client = Client()

        def _update_to_placement(self, context, compute_node, startup):
            self.got = self.client.get_allocations_for_provider_tree(context, compute_node)
            if compute_node == "broken":
                raise RuntimeError

    fetch_only_when_needed(Tracker, Client, lambda: pci)
    return Tracker()


@pytest.mark.parametrize(
    ("startup", "pci", "expected"),
    [(False, False, None), (True, False, ALLOCATIONS), (False, True, ALLOCATIONS)],
)
def test_allocations_are_fetched_only_for_a_reshape(startup, pci, expected):
    tracker = patched(pci=pci)
    tracker._update_to_placement(None, "n1", startup)
    assert tracker.got == expected


def test_other_callers_get_them_also_after_a_failed_update():
    tracker = patched(pci=False)
    with pytest.raises(RuntimeError):
        tracker._update_to_placement(None, "broken", False)
    assert tracker.client.get_allocations_for_provider_tree(None, "n1") == ALLOCATIONS

import pytest

from sidecars.compute.rollback import LOST, guarded


class Network:
    """Its peers answer while `works(applied)`."""

    def __init__(self, mark, works):
        self.mark, self.works, self.steps = mark, works, []

    def change(self, name="a"):
        apply, undo = (lambda word=word: self.steps.append(word) for word in ("apply", "undo"))
        guarded(name, apply, undo, lambda _: self.works(self.steps), self.mark)


@pytest.mark.parametrize(
    ("works", "steps"),
    [
        (lambda steps: True, ["apply"]),
        (lambda steps: False, ["apply"]),
        (lambda steps: not steps, ["apply", "undo", "apply"]),
    ],
    ids=["harmless", "no peers before", "lost for another reason"],
)
def test_a_change_that_is_not_to_blame_stays(tmp_path, works, steps):
    network = Network(tmp_path / "mark", works)
    network.change()
    assert network.steps == steps


def test_one_that_cuts_the_host_off_is_undone_and_not_repeated(tmp_path):
    network = Network(tmp_path / "mark", lambda steps: steps[-1:] != ["apply"])
    for _ in range(2):
        with pytest.raises(OSError, match=LOST):
            network.change()
    assert network.steps == ["apply", "undo"]
    network.works = lambda _: True
    network.change("corrected")
    assert network.steps[2:] == ["apply"]

"""Which login a command takes, and what a purge may delete."""

from types import SimpleNamespace

import pytest

from bob.errors import UsageError
from bob.projects import clouds_file, purge

NAMES = "AUTH_URL", "USERNAME", "PASSWORD", "PROJECT_NAME", "USER_DOMAIN_ID", "PROJECT_DOMAIN_ID"
LOGIN = {f"OS_{name}": "no: 007" for name in NAMES}


@pytest.mark.parametrize(
    ("operated", "cluster", "variable", "by_bob", "member"),
    [
        ([], None, "", True, True),
        (["c1"], None, "", True, False),
        (["c1"], None, "c1", True, True),
        (["c1"], None, "c1", False, False),
        (["c1"], "c1", "c1", True, False),
        (["c1"], "clouds.yaml", "", False, True),
    ],
)
def test_an_operator_keeps_the_clusters_login(
    tmp_path, monkeypatch, operated, cluster, variable, by_bob, member
):
    text = clouds_file.text("c1", LOGIN)
    (tmp_path / "clouds.yaml").write_text(text if by_bob else text.partition(clouds_file.CA)[0])
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("OS_CLOUD", variable)
    monkeypatch.setattr(clouds_file, "known_clusters", lambda: operated)

    assert clouds_file.chosen(cluster) == (LOGIN if member else None)


@pytest.mark.parametrize("text", ["", "clouds: {a: {auth: {}}}", "password: [hunter2"])
def test_a_wrong_file_is_refused_without_quoting_it(tmp_path, text):
    (tmp_path / "c.yaml").write_text(text)
    with pytest.raises(UsageError, match=r"c\.yaml") as raised:
        clouds_file.read(tmp_path / "c.yaml", "")

    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("kind", purge.IN_ORDER)
def test_an_api_that_ignores_the_filter_costs_no_other_project_its_data(kind):
    api = SimpleNamespace(listed=lambda *_, **__: [{kind.owner: "a"}, {kind.owner: "b"}, {}])

    assert kind.owned(api, "a") == [{kind.owner: "a"}]


def test_a_volume_whose_deletion_has_failed_is_forced():
    (volumes,), sent = (each for each in purge.IN_ORDER if each.key == "volumes"), []
    api = SimpleNamespace(ask=lambda *call: sent.append(call[2:]))

    purge._delete(api, volumes, {"id": "a", "status": "error_deleting"})

    assert sent == [("/volumes/a/action", {"os-force_delete": {}})]

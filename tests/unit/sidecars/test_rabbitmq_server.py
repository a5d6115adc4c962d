"""How the sidecar starts RabbitMQ."""

from unittest.mock import Mock

from sidecars.rabbitmq import server


def test_only_a_joining_node_retries_peer_discovery_without_limit(monkeypatch, tmp_path):
    for name in ("CONFIG", "DATA", "UNFINISHED", "STATUS_SOCKET", "BOOT_DEFINITIONS"):
        monkeypatch.setattr(server, name, tmp_path / name)
    monkeypatch.setattr(server.subprocess, "Popen", lambda *_, **__: None)
    server.CONFIG.write_text("log.console = true\n")
    node = server.Server("rabbit@10.0.0.1")

    node.start(joins="rabbit@10.0.0.2")
    node.start(joins="rabbit@10.0.0.2")
    assert server.CONFIG.read_text().count("discovery_retry_limit") == 1

    node.start()
    assert server.CONFIG.read_text() == "log.console = true\n"


def test_data_of_an_older_major_version_is_set_aside_once(monkeypatch, tmp_path):
    monkeypatch.setattr(server, "HOME", tmp_path)
    for name in ("DATA", "EPOCH", "FAILED_STARTS", "MAJOR"):
        monkeypatch.setattr(server, name, tmp_path / name)
    server.DATA.mkdir()
    server.retire_data(3)
    assert server.DATA.exists()

    server.retire_data(4)
    assert not server.DATA.exists() and len([*tmp_path.glob("DATA-3-*")]) == 1

    server.DATA.mkdir()
    for major in (4, 3):
        server.retire_data(major)
        assert server.DATA.exists()


def test_queues_that_are_being_declared_do_not_count_as_leaderless():
    node, counts = server.Server("rabbit@10.0.0.1"), []
    node._process = Mock(poll=lambda: None)
    lists = dict.fromkeys(("members", "there", "lacking", "alarms", "vhosts_down"), ())
    for queues in ("a", "b", "cd", "ce", "cf", ""):
        node._ask = Mock(return_value={"running": True, "flags": 0, "leaderless": queues, **lists})
        counts.append(node.observe().leaderless)
    assert counts == [1, 0, 2, 1, 1, 0]

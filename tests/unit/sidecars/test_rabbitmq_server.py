"""How the sidecar starts RabbitMQ."""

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

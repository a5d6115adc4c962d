import socket
import ssl
import threading

from healthcheck import nomad_metrics
from tests.certificates import self_signed


def test_the_scrape_is_repeated_after_an_error(tmp_path, monkeypatch):
    monkeypatch.setattr(nomad_metrics, "SECONDS", 0.01)
    (pem := tmp_path / "nomad.pem").write_text("".join(self_signed()))
    (context := ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)).load_cert_chain(pem)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        (work,) = nomad_metrics.works(f"https://127.0.0.1:{listener.getsockname()[1]}").values()
        thread = threading.Thread(target=work, args=(stop := threading.Event(), lambda _: None))
        thread.start()
        try:
            listener.accept()[0].close()
            with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
                assert connection.recv(1000).startswith(b"GET /v1/metrics?format=prometheus ")
        finally:
            stop.set()
    thread.join()

"""apprise against a real mail server and webhook, with the queue in a real Consul."""

import ssl
import time

import pytest
from aiosmtpd.smtp import AuthResult

from bob.alerts import heartbeat, lifecycle, store, targets
from bob.alerts.delivering import Courier
from bob.errors import UsageError
from bob.keys import ALERT_STATE_KEY, HEALTH_REPORTS
from bob.monitoring import webhooks
from bob.waiting import wait_for
from tests.contract import certificates
from tests.receivers import mailbox, webhook


@pytest.fixture
def consul(plain_consul):
    for prefix in ("bob/", "health/"):
        plain_consul[0].kv.delete(prefix, recurse=True)
    return plain_consul[0]


def message(title):
    return lifecycle.message("n2/host", "critical", title, ["<b>web</b>", "db"], 0.0)


def record(consul, title):
    assert store.saving(consul, *store.load(consul), [message(title)]).commit().ok


def as_new_leader(consul, condition):
    courier = Courier("prod", consul, lambda: True)
    wait_for(lambda: courier.step(news=True) or condition(), what="the delivery", deadline=120)


def test_a_dead_target_is_reported_and_gets_its_messages_later_in_order(consul):
    with webhook() as hook, mailbox() as box:
        record(consul, "before")
        for url in (hook.url, box.url, hook.url):
            targets.add(consul, url, targets.service_of(url))
        hook.status = 503
        record(consul, "one")
        consul.kv.put(ALERT_STATE_KEY, "damaged")
        record(consul, "two")
        as_new_leader(
            consul,
            lambda: targets.deliveries(consul)["mail"].sent == 3 and consul.kv.keys(HEALTH_REPORTS),
        )
        (finding,) = consul.kv.list(HEALTH_REPORTS)
        assert b"503" in finding.value
        assert b"s3cr3t" not in finding.value
        hook.status = 200
        as_new_leader(consul, lambda: targets.deliveries(consul)["webhook"].sent == 3)
    titles = ["[prod] CRITICAL: one", "[prod] CRITICAL: two"]
    assert [call.body["title"] for call in hook.calls] == titles
    assert [mail["Subject"] for mail in box.mails] == titles
    assert hook.url.endswith(hook.calls[0].path)
    assert not consul.kv.keys(HEALTH_REPORTS)


def test_mail_with_tls_and_a_login_keeps_names_as_text(tmp_path, monkeypatch):
    (tmp_path / "server.pem").write_text(certificates.bundle("mail", "localhost"))
    (tmp_path / "ca.pem").write_bytes(certificates.ca("mail").certificate)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem")

    def log_in(*arguments):
        return AuthResult(success=arguments[-1] == (b"ops", b"p@ss"), handled=False)

    with mailbox(tls_context=tls, auth_required=True, authenticator=log_in) as box:
        url = box.url.replace("mailto://127.0.0.1", "mailtos://ops:p%40ss@localhost")
        sent = message("büro\r\nBcc: x@example.net")
        assert targets.send(url, "prod", sent) == "certificate verify failed"
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        assert targets.send(url, "prod", sent) == ""
    (mail,) = box.mails
    assert (mail["Subject"], mail["Bcc"]) == ("[prod] CRITICAL: büro Bcc: x@example.net", None)
    assert mail.get_content_type() == "text/plain"
    assert mail.get_content().splitlines()[:2] == ["<b>web</b>", "db"]


@pytest.mark.parametrize(
    "url", ["", "s3cr3t", "nope://s3cr3t", "https://", "http://[s3cr3t", "a\nb"]
)
def test_an_invalid_url_is_refused_without_being_quoted(url):
    with pytest.raises(UsageError) as refusal:
        targets.service_of(url)
    assert "s3cr3t" not in str(refusal.value)


def test_the_heartbeat_stops_when_alerting_is_stuck(consul):
    with webhook() as hook:
        webhooks.configure(consul, webhooks.HEARTBEAT, hook.url)
        heartbeat.beat(consul, time.monotonic())
        heartbeat.beat(consul, time.monotonic() - heartbeat.STUCK_SECONDS)
        assert len(hook.calls) == 1
        hook.status = 404
        heartbeat.beat(consul, time.monotonic())
    assert b"HTTP 404" in consul.kv.get(f"{HEALTH_REPORTS}heartbeat").value

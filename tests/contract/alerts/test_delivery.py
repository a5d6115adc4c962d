"""apprise against a real mail server and webhook, with the queue in a real Consul."""

import ssl
import time

import pytest
from aiosmtpd.smtp import AuthResult

from bob.alerts import delivering, heartbeat, lifecycle, store, targets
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
    for thread in courier._threads.values():  # or it would send beside the next leader
        thread.join(120)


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


def subjects(box, address):
    return [mail["Subject"].split()[-1] for mail in box.mails if mail["To"] == address]


@pytest.mark.parametrize("reply", ["550 no such user", "452 mailbox full"])
def test_a_closed_mailbox_holds_up_no_other_recipient(consul, reply):
    with mailbox() as box:
        url = f"{box.url.replace('to=', 'to=old@example.net&to=')}&cc=dev@example.net"
        targets.add(consul, url, targets.service_of(url))
        box.replies["old@example.net"] = reply
        record(consul, "one")
        record(consul, "two")
        as_new_leader(consul, lambda: targets.deliveries(consul)["mail"].tried == 2)
        assert targets.deliveries(consul)["mail"].error == f"old@example.net: {reply[:3]}"
        box.replies.clear()
        as_new_leader(consul, lambda: targets.deliveries(consul)["mail"].sent == 2)
    for name in ("ops", "dev", "old"):
        assert subjects(box, f"{name}@example.net") == ["one", "two"]


def test_a_message_that_is_refused_for_good_is_skipped_and_the_next_says_so(consul, monkeypatch):
    monkeypatch.setattr(delivering, "FIRST_RETRY", 0.01)
    with webhook() as hook:
        hook.status = lambda body: 400 if "poison" in body["title"] else 200
        targets.add(consul, hook.url, "webhook")
        for title in ("poison", "two", "three"):
            record(consul, title)
        as_new_leader(consul, lambda: targets.deliveries(consul)["webhook"].sent == 3)
    two, three = (call.body["message"] for call in hook.calls)
    assert two.startswith("Earlier messages that could not be delivered: 1.")
    assert "Earlier" not in three


@pytest.mark.parametrize("scheme", ["http", "json"])
@pytest.mark.parametrize(
    ("status", "reply", "error"),
    [
        (302, b"", "HTTP 302: it redirects, so use the new URL"),
        (308, b"", ""),
        (200, b'{"errcode": 93000}', "errcode 93000"),
        (200, b'{"errcode": 0}', ""),
    ],
)
def test_only_an_accepted_post_counts_as_delivered(scheme, status, reply, error):
    with webhook() as hook:
        hook.status, hook.reply = status, reply
        assert targets.send(hook.url.replace("http", scheme), "prod", message("one")) == error
    assert [call.body["type"] for call in hook.calls] == ["failure"] * (status != 302)


def test_a_webhook_gets_its_query_as_typed():
    with webhook() as hook:
        assert targets.send(f"{hook.url}&abc123&t=a%20b+c&t=2", "prod", message("one")) == ""
    assert hook.calls[0].path.endswith("?sig=abc&abc123&t=a%20b+c&t=2")


def test_mattermost_is_recognised_by_its_key():
    with webhook() as hook:
        path = "/chat/hooks/" + "a1" * 13
        url = hook.url.partition("/hook")[0] + path
        assert targets.service_of(url) == "Mattermost"
        assert targets.send(url, "prod", message("one")) == ""
    assert hook.calls[0].path == path
    assert "one" in hook.calls[0].body["text"]


def test_alerts_and_the_heartbeat_use_the_proxy_except_for_listed_hosts(consul, monkeypatch):
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with webhook() as proxy, webhook("127.0.0.2") as outside, webhook("127.0.0.3") as inside:
        address = proxy.url.partition("/hook")[0]
        webhooks.configure_proxy(consul, webhooks.Proxy(address, "127.0.0.3"))
        for hook in (outside, inside):
            targets.add(consul, hook.url, "webhook")
            webhooks.configure(consul, webhooks.HEARTBEAT, hook.url)
            heartbeat.beat(consul, time.monotonic())
        record(consul, "one")
        as_new_leader(consul, lambda: all(it.sent for it in targets.deliveries(consul).values()))
    assert [call.path for call in proxy.calls] == [outside.url] * 2
    assert (len(outside.calls), len(inside.calls)) == (0, 2)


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

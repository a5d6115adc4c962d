"""A mail URL is read as it was meant, or refused."""

import string
from urllib.parse import quote

import pytest

from bob.alerts import notify, targets
from bob.errors import UsageError

REST = "smtp.example.net?from=bob@example.net&to=ops@example.net"


def read(url):
    assert targets.service_of(url) == "mail"
    return notify.plugin(url)


@pytest.mark.parametrize("user", ["bob", "bob@example.net"])
@pytest.mark.parametrize("pattern", ["p{}ss", "123{}x", "p@s{}s"])
def test_any_punctuation_in_a_password(user, pattern):
    for mark in string.punctuation:
        password = pattern.format(mark)
        for typed in (password, quote(password, safe="")):
            url = f"mailtos://{user}:{typed}@{REST}"
            if typed == password and mark in "/?#":
                with pytest.raises(UsageError) as refusal:
                    read(url)
                assert "%2F" in refusal.value.cure
                continue
            found = read(url)
            assert (found.user, found.password) == (user, password)
            assert found.smtp_host == "smtp.example.net"


@pytest.mark.parametrize(
    ("server", "mode"),
    [("example.net:465?", "ssl"), ("example.net:587?", "starttls"),
     ("example.net:465?mode=starttls&", "starttls")],
)  # fmt: skip
def test_port_465_has_implicit_tls(server, mode):
    assert read(f"mailtos://bob:pw@{server}to=ops@example.net").secure_mode == mode


@pytest.mark.parametrize(
    "rest",
    [
        "?to=a@example.net&to=b@example.net", "?to=a@example.net,b@example.net",
        "/a@example.net/b@example.net", "/a@example.net?TO=B <b@example.net>",
        "?to=a@example.net b@example.net",
    ],
)  # fmt: skip
def test_no_recipient_is_lost(rest):
    found = read(f"mailtos://bob:pw@smtp.example.net{rest}")
    assert [address for _, address in found.targets] == ["a@example.net", "b@example.net"]


@pytest.mark.parametrize("query", ["to=ops", "to=", "to=a@example.net,ops", "cc=dev"])
def test_a_recipient_without_a_domain_is_refused(query):
    with pytest.raises(UsageError, match="not a mail address"):
        read(f"mailtos://bob:pw@smtp.example.net?{query}")


def test_a_providers_defaults_still_apply():
    assert read("mailto://bob:pw@gmail.com").smtp_host == "smtp.gmail.com"

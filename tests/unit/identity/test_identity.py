"""Department shares, directory settings and their findings."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from bob.errors import UsageError
from bob.governance.checks import of_directories
from bob.identity import departments, probing, tags
from bob.identity.directories import Server
from tests.contract.certificates import ca


def test_lowering_a_quota_frees_nothing_that_is_in_use():
    projects = {"a": ({"cores": 8}, {"cores": 1}), "b": ({"cores": 0}, {"cores": 4})}
    departments.refuse_share({"cores": 10}, projects, "b", {"cores": 3, "disk": 999})
    with pytest.raises(UsageError, match="only 2 cores"):
        departments.refuse_share({"cores": 10}, projects, "b", {"cores": 5})
    with pytest.raises(UsageError, match="only 0 cores"):
        departments.refuse_share({"cores": 10}, projects, "", {"cores": 1})


def test_a_ca_is_read_as_windows_exports_it_and_without_a_key():
    pem = ca("internal").certificate
    der = x509.load_pem_x509_certificate(pem).public_bytes(Encoding.DER)
    for each in (
        der,
        b"\xef\xbb\xbf" + pem.replace(b"\n", b"\r\n"),
        ca("internal").bundle().encode(),
    ):
        assert probing.read_ca(each) == pem.decode()
    with pytest.raises(UsageError, match="not a certificate"):
        probing.read_ca(pem[:200])


@pytest.mark.parametrize("urls", ["", "dc1", "ldapi://x", "ldaps://a ldap://b", "ldaps://a/dc=x"])
def test_a_bad_url_is_refused(urls):
    with pytest.raises(UsageError, match="URL is not valid"):
        probing.connection(probing.Settings(urls.split(), "cn=x", "secret"))


def test_a_setting_survives_as_a_tag():
    encoded = tags.encoded("topic", values := {"0": "ldaps://a,b=c ü"})
    assert not {*"/,"} & {*encoded[0]}
    assert tags.read({"tags": ["topical:0=x", *encoded]}, "topic") == values


def test_a_certificate_is_reported_before_it_locks_users_out():
    servers = (Server("corp", "LDAP", f"ldaps://dc{days}", "", days * 86400) for days in (13, 15))
    assert [each.subject for each in of_directories(servers, 0)] == ["directory corp at dc13"]

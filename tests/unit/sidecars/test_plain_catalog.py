"""A client of port 8080 stays on it after its login."""

from __future__ import annotations

import pytest

from sidecars.openstack.keystone_wsgi import with_plain_catalog

BODY = b'{"url": "https://10.0.0.2/nova/", "other": "https://10.0.0.20/s3/"}'


def keystone(request, start):
    start("201 Created", [("Content-Length", str(len(BODY))), ("X-Subject-Token", "t")])
    return [BODY]


@pytest.mark.parametrize(
    ("scheme", "path", "base"),
    [
        ("http", "/v3/auth/tokens", b"http://10.0.0.2:8080"),
        ("https", "/v3/auth/tokens", b"https://10.0.0.2"),
        ("http", "/v3/endpoints", b"https://10.0.0.2"),
    ],
)
def test_the_catalog_has_the_scheme_of_the_login(tmp_path, scheme, path, base):
    (tmp_path / "urls").write_text("\nhttps://10.0.0.2 http://10.0.0.2:8080\n")
    headers = {}
    application = with_plain_catalog(keystone, tmp_path / "urls")
    request = {"HTTP_X_FORWARDED_PROTO": scheme, "PATH_INFO": path}
    (body,) = application(request, lambda _, given: headers.update(given))
    assert body == b'{"url": "%s/nova/", "other": "https://10.0.0.20/s3/"}' % base
    assert headers == {"Content-Length": str(len(body)), "X-Subject-Token": "t"}

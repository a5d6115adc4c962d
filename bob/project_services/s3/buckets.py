"""A project's buckets, through Swift's API, and its members' S3 keys."""

from __future__ import annotations

import hashlib
import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from urllib.parse import quote

from bob.clients.openstack import IDENTITY, OBJECTS
from bob.errors import UsageError
from bob.paths import cache_dir, private_folder, write_private
from bob.project_services import features
from bob.project_services.tenant import Tenant

REGION = "default"
LABEL = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
DENIED = HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN
RESERVED = ("swift",)  # the path of Swift's API


@dataclass(frozen=True)
class Bucket:
    """A bucket. `size` is in bytes."""

    name: str
    objects: int
    size: int


def check_name(name: str) -> None:
    """Raise `UsageError` for a name that S3 clients cannot use."""
    is_valid = 3 <= len(name) <= 63 and re.fullmatch(rf"{LABEL}(\.{LABEL})*", name)
    if not is_valid or name in RESERVED or re.fullmatch(r"\d+(\.\d+){3}", name):
        cure = "Use 3 to 63 lowercase letters, digits, . and -, but no IP address and not swift."
        raise UsageError(f"{name!r} is not a valid bucket name", cure=cure)


def listed(tenant: Tenant) -> list[Bucket]:
    """List the buckets of the login's project."""
    tenant.require(features.S3)
    got = tenant.api.request(OBJECTS, "GET", "/", query={"format": "json"}, accept=DENIED)
    if got.status in DENIED:
        raise UsageError("buckets need the role member in their project", cure="See: bob role ls")
    return [Bucket(e["name"], e["count"], e["bytes"]) for e in (got.json() if got.body else ())]


def add(tenant: Tenant, name: str) -> None:
    """Create a private bucket, unless it exists."""
    if all(each.name != name for each in listed(tenant)):
        tenant.send(OBJECTS, "PUT", name)


def remove(tenant: Tenant, name: str) -> None:
    """Delete an empty bucket."""
    if all(each.name != name for each in listed(tenant)):
        raise UsageError(f"the project has no bucket {name!r}", cure="See: bob bucket ls")
    path, full = f"/{quote(name, safe='')}", HTTPStatus.CONFLICT
    if tenant.api.request(OBJECTS, "DELETE", path, accept=(full,)).status == full:
        cure = "Delete its objects first: aws s3 rm --recursive s3://NAME"
        raise UsageError(f"the bucket {name!r} is not empty", cure=cure)


def endpoint(tenant: Tenant) -> str:
    """Return the public URL of S3."""
    tenant.require(features.S3)
    services = (each for each in tenant.api.token.document["catalog"] if each["type"] == OBJECTS)
    urls = (each["url"] for each in next(services)["endpoints"] if each["interface"] == "public")
    return str(next(urls)).partition("/swift/")[0]


def keys(tenant: Tenant, user: str, *, renew: bool = False) -> dict[str, str]:
    """Return a user's S3 settings as environment variables. `renew` revokes their old keys."""
    url, path = endpoint(tenant), f"users/{user}/credentials/OS-EC2"
    known = tenant.send(IDENTITY, "GET", path)["credentials"]
    own = [each for each in known if each["tenant_id"] == tenant.project]
    if renew or not own:
        new = tenant.send(IDENTITY, "POST", path, {"tenant_id": tenant.project})["credential"]
        for each in own:
            tenant.send(IDENTITY, "DELETE", f"{path}/{each['access']}")
        own = [new]
    return {
        "AWS_ENDPOINT_URL": url,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_ACCESS_KEY_ID": own[0]["access"],
        "AWS_SECRET_ACCESS_KEY": own[0]["secret"],
        "AWS_REQUEST_CHECKSUM_CALCULATION": "when_required",
    }


def workstation(tenant: Tenant, *, renew: bool) -> dict[str, str]:
    """Return the login's own settings, with a file for the cloud's CA."""
    tenant.require(features.S3)
    found = keys(tenant, tenant.api.token.document["user"]["id"], renew=renew)
    if ca := tenant.api.login.get("ca", "").encode():
        file = private_folder(cache_dir() / "s3") / f"{hashlib.sha256(ca).hexdigest()[:16]}.pem"
        write_private(file, ca)
        found["AWS_CA_BUNDLE"] = str(file)
    return found


def exports(settings: Mapping[str, str]) -> str:
    """Render settings for a shell."""
    return "".join(f"export {name}={shlex.quote(value)}\n" for name, value in settings.items())

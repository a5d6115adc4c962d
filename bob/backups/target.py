"""A backup target's URL and credentials."""

from __future__ import annotations

import base64
import re
import secrets
from urllib.parse import quote, unquote, urlsplit

from pydantic import BaseModel, ConfigDict, Field

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import BACKUP_TARGETS

NAME = r"[a-z][a-z0-9-]{0,30}"  # part of RBD snapshot names, which Cinder has to recognize
_HOST = r"([A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?"
_USER = r"\w([\w.@\\$+-]|%40|%5[Cc]|%24|%2[Bb])*"
_URL = re.compile(rf"((sftp|rest(\+http)?)://{_USER}@{_HOST}|s3(\+http)?://{_HOST})?/[^?#]+")
FORMS = (
    "Write /DIRECTORY, sftp://USER@HOST/DIRECTORY, rest://USER@HOST/PATH or s3://HOST/BUCKET, "
    "without a password."
)


class Target(BaseModel):
    """A backup target's URL and credentials.

    `key` is the recovery key, used as restic's password. `secret_key` is for S3 or REST.
    """

    model_config = ConfigDict(frozen=True, extra="ignore", hide_input_in_errors=True)

    url: str
    key: str = Field(default="", repr=False)
    ssh_key: str = Field(default="", repr=False)
    known_hosts: str = ""
    access_key: str = ""
    secret_key: str = Field(default="", repr=False)
    region: str = ""
    ca: str = ""

    @property
    def scheme(self) -> str:
        """The URL scheme; empty for a directory."""
        return urlsplit(self.url).scheme

    @property
    def user(self) -> str:
        """The SFTP or REST login."""
        return unquote(urlsplit(self.url).username or "")

    @property
    def http_url(self) -> str:
        """The address of a REST server, without the login."""
        url = urlsplit(self.url)
        scheme = "http" if url.scheme.endswith("+http") else "https"
        return f"{scheme}://{url.netloc.rpartition('@')[2]}{quote(url.path)}/"

    def numbered(self, number: int) -> Target:
        """Return the target for repository `number`. The first is at the target's own URL."""
        return self if number == 1 else self.model_copy(update={"url": f"{self.url}/repo{number}"})


def checked_url(url: str) -> str:
    """Validate and normalize a URL. The `UsageError` omits it, as it may hold a password."""
    url = url.removeprefix("file://").rstrip("/")
    if url.startswith("nfs:"):
        raise UsageError("Bob does not mount NFS", cure="Mount it on all servers; give that path.")
    try:
        valid = _URL.fullmatch(url) and url.isprintable() and urlsplit(url).port != 0
    except ValueError:
        valid = False
    if not valid or len(url) > 1000:
        raise UsageError("the target's URL is not valid", cure=FORMS)
    return url


def check_name(name: str) -> None:
    """Raise `UsageError` unless `name` is a valid target name."""
    if not re.fullmatch(NAME, name):
        raise UsageError(
            f"{name!r} is not a valid name", cure="Use up to 31 lowercase letters, digits and -."
        )


def new_key() -> str:
    """Generate a 160-bit recovery key, in groups that are easy to copy by hand."""
    return "-".join(re.findall("....", base64.b32encode(secrets.token_bytes(20)).decode()))


def read(consul: Consul, name: str) -> Target:
    """Read a target from Consul. Raises `UsageError` if it does not exist."""
    if entry := consul.kv.get(BACKUP_TARGETS + name):
        return Target.model_validate_json(entry.value)
    raise UsageError(f"there is no backup target {name}", cure="See: bob backups target ls")

"""Tests a directory from Keystone's hosts, and detects its layout. Changes nothing."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from bob.clients.openstack import Client, Json
from bob.errors import UsageError
from bob.identity import extension
from sidecars.openstack.keystone_ldap import PAGE, SYSTEM_CAS

URL = re.compile(r"(ldaps?)://([A-Za-z0-9.-]{1,200}|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?/?")
MOST_SERVERS, LONGEST_CA = 4, 30_000
ACTIVE_DIRECTORY = "1.2.840.113556.1.4.800"
GROUPS = {"groupOfNames": "member", "groupOfUniqueNames": "uniqueMember", "posixGroup": "memberUid"}
CURES = {
    "connection": "Check the URL, and that the cluster's hosts can resolve and reach it.",
    "certificate": "Give the directory's CA with --ca, and use a name that is in its certificate.",
    "TLS handshake": "Use ldaps:// for port 636. With ldap://, the server must offer StartTLS.",
    "bind": "Check --bind-dn and its password.",
    "search": "Check --base, --user-base, --group-base and --filter.",
}


@dataclass(frozen=True)
class Settings:
    """What the operator knows of a directory. `ca` is PEM; other empty values are detected."""

    urls: Sequence[str]
    bind_dn: str
    password: str = field(repr=False)
    ca: str = ""
    base: str = ""
    user_base: str = ""
    group_base: str = ""
    filter: str = ""
    name_attribute: str = ""


@dataclass(frozen=True)
class Found:
    """A search's number of entries and their first names. If not `whole`, there are more."""

    count: int
    whole: bool
    names: list[str]

    def described(self, what: str) -> str:
        """Return a line like "3 users: a, b, c"."""
        names = ", ".join(self.names) + ", …" * (self.count > len(self.names))
        return f"{'at least ' * (not self.whole)}{self.count:,} {what}: {names or 'none'}"


@dataclass(frozen=True)
class Layout:
    """A directory that works, with Keystone's `options` for it."""

    kind: str
    users: Found
    groups: Found
    options: Json = field(repr=False)


def read_ca(content: bytes) -> str:
    """Return the certificates in a PEM or DER file as PEM. Raises `UsageError`."""
    try:
        if b"-----BEGIN" in content:
            found = x509.load_pem_x509_certificates(content)
        else:
            found = [x509.load_der_x509_certificate(content)]
    except ValueError:
        raise UsageError("--ca is not a certificate", cure="Export it as PEM or DER.") from None
    if len(text := b"".join(each.public_bytes(Encoding.PEM) for each in found)) > LONGEST_CA:
        raise UsageError("--ca has too many certificates", cure="Give only the directory's CA.")
    return text.decode()


def connection(settings: Settings) -> Json:
    """Return Keystone's options for connecting. Raises `UsageError`. Pure."""
    urls = [URL.fullmatch(each) for each in settings.urls]
    if not all(urls) or len({each[1] for each in urls if each}) != 1 or len(urls) > MOST_SERVERS:
        cure = (
            f"Give up to {MOST_SERVERS}, all like ldaps://dc1.example.net, or ldap:// for StartTLS."
        )
        raise UsageError("the directory's URL is not valid", cure=cure)
    if not (settings.bind_dn and settings.password):  # LDAP would take it for an anonymous bind
        raise UsageError("the bind DN or its password is empty", cure="Use a read-only account.")
    if not re.fullmatch(r"[A-Za-z0-9-]*", settings.name_attribute):
        raise UsageError("--name-attribute is not an attribute", cure="Write it like uid.")
    return {
        "url": ",".join(each.rstrip("/") for each in settings.urls),
        "use_tls": not settings.urls[0].startswith("ldaps"),
        "tls_cacertfile": settings.ca or SYSTEM_CAS,
        "user": settings.bind_dn,
        "password": settings.password,
    }


def fault(url: str, answer: Json) -> UsageError | None:
    """Return the error in the answer to a search, if it has one."""
    if stage := answer.get("stage"):
        what = "the certificate is not trusted" if stage == "certificate" else f"the {stage} failed"
        return UsageError(f"{url}: {what}: {answer['error']}", cure=CURES[stage])
    return None


def _search(api: Client, options: Json, base: str, query: str, *wanted: str) -> Json:
    one = options | {"url": options["url"].partition(",")[0]}
    answer = extension.call(api, "search", options=one, base=base, query=query, attributes=wanted)
    if error := fault(one["url"], answer):
        raise error
    return answer


def _named(api: Client, options: Json, kind: str, name: str = "*") -> Found:
    attribute = options[f"{kind}_name_attribute"]
    query = f"(objectClass={options[f'{kind}_objectclass']})({attribute}={name})"
    query = f"(&{query}{options.get(f'{kind}_filter', '')})"
    found = _search(api, options, options[f"{kind}_tree_dn"], query, attribute)
    names = [each.get(attribute.lower(), ["?"])[0] for each in found["entries"]]
    return Found(found["count"], found["whole"], names)


def check_group(api: Client, layout: Layout, name: str) -> None:
    """Raise `UsageError` unless exactly one group has this name."""
    escaped = re.sub(r"[\\*()\0]", lambda found: f"\\{ord(found[0]):02x}", name)
    if (count := _named(api, layout.options, "group", escaped).count) != 1:
        cure = "Narrow --group-base." if count else f"It has {layout.groups.described('groups')}"
        raise UsageError(f"the directory has {count or 'no'} groups named {name!r}", cure=cure)


def probe(api: Client, settings: Settings) -> Layout:
    """Bind to every server, and find the users and groups. Raises `UsageError`."""
    options = connection(settings)
    wanted = "supportedCapabilities", "defaultNamingContext", "namingContexts"
    for url in reversed(options["url"].split(",")):
        (root, *_) = _search(api, options | {"url": url}, "", "", *wanted)["entries"] or [{}]
    is_ad = ACTIVE_DIRECTORY in root.get("supportedcapabilities", ())
    bases = root.get("defaultnamingcontext") or root.get("namingcontexts", [])
    if not settings.base and len(bases) != 1:
        raise UsageError("the directory names no single base DN", cure="Give it with --base.")
    options |= _schema(settings, settings.base or bases[0], is_ad=is_ad)
    if not (users := _named(api, options, "user")).count:
        raise UsageError(
            f"no person has {options['user_name_attribute']} in {options['user_tree_dn']}",
            cure="Check --user-base, --filter, --name-attribute and the bind account's rights.",
        )
    layouts = []
    for kind, attribute in ({"group": "member"} if is_ad else GROUPS).items():
        own = options | {"group_objectclass": kind, "group_member_attribute": attribute}
        own["group_members_are_ids"] = kind == "posixGroup"
        product = "Active Directory" if is_ad else "LDAP"
        layouts.append(Layout(product, users, _named(api, own, "group"), own))
    return max(layouts, key=lambda each: each.groups.count)


def _schema(settings: Settings, base: str, *, is_ad: bool) -> Json:
    name = settings.name_attribute or ("sAMAccountName" if is_ad else "uid")
    group = "sAMAccountName" if is_ad else "cn"  # a cn is unique only within its OU
    extra = settings.filter if settings.filter[:1] in "(" else f"({settings.filter})"
    found: Json = {
        "suffix": base,
        "query_scope": "sub",
        "page_size": PAGE,
        "user_tree_dn": settings.user_base or base,
        "user_objectclass": "person",
        "user_filter": "(!(objectClass=computer))" * is_ad + extra,
        "user_id_attribute": name,
        "user_name_attribute": name,
        "group_tree_dn": settings.group_base or base,
        "group_id_attribute": group,
        "group_name_attribute": group,
    }
    if is_ad:
        flags = {"user_enabled_mask": 2, "user_enabled_default": "512", "group_ad_nesting": True}
        return found | flags | {"user_enabled_attribute": "userAccountControl"}
    locked = {"user_enabled_invert": True, "user_enabled_default": "False"}
    return found | locked | {"user_enabled_attribute": "nsAccountLock"}

"""Sends a notice at least once: to people through the first mail target's server.

If nobody with the role has a mail address, the alert targets get it instead.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from ulid import ULID

from bob.alerts import mail_urls, targets
from bob.alerts.model import Message, one_line
from bob.approvals.notices import Notice
from bob.clients.consul import Consul
from bob.clients.openstack import IDENTITY, Client
from bob.errors import Temporary
from bob.identity import accounts, grants
from bob.keys import ALERT_TARGETS_KEY, DUE_NOTICES
from bob.monitoring import documents, webhooks
from bob.provision.agents import WEB_PORT
from bob.services.tls import endpoint

ADDRESS = re.compile(r"[\w.+'=-]+@[\w.-]+")
MOST_PEOPLE, KEPT_SECONDS = 20, 3 * 86400


def _addresses(api: Client, notice: Notice) -> list[str]:
    if notice.role:
        users = list(grants.holders(api, notice.role, notice.scope))
    else:
        with accounts.asking_directory():
            users = list((api.find(IDENTITY, f"/users/{notice.user}") or {}).values())
    found = {each.get("email") or "" for each in users if each["id"] != notice.but}
    return sorted(filter(ADDRESS.fullmatch, found))[:MOST_PEOPLE]


def send(consul: Consul, ident: str, cluster: str, api: Callable[[], Client], now: float) -> None:
    """Send a queued notice and delete it. Raises `BobError` if it has to be tried again."""
    urls, entry = documents.read(consul, ALERT_TARGETS_KEY), consul.kv.get(DUE_NOTICES + ident)
    if entry and urls and now - ULID.from_str(ident).timestamp < KEPT_SECONDS:
        notice = Notice.model_validate_json(entry.value)
        server = next(filter(mail_urls.is_mail, urls.values()), None)
        wanted = {each: (server, [each]) for each in (_addresses(api(), notice) if server else ())}
        if notice.operators or (notice.role and not wanted):
            wanted |= {name: (url, []) for name, url in urls.items()}
        link = f"https://{endpoint.public_host(consul)}:{WEB_PORT}{notice.page}"
        message = Message("", "info", one_line(notice.title), f"{notice.body}\n{link}", now)
        errors = []
        for name in sorted(wanted.keys() - notice.sent):
            url, recipients = wanted[name]
            outcomes = targets.send_to(
                str(url), recipients, cluster, message, webhooks.proxy_of(consul)
            ).values()
            if all(each.error and not each.refused for each in outcomes):
                errors += [f"{name}: {each.error}" for each in outcomes]
            else:
                notice = notice.model_copy(update={"sent": notice.sent | {name}})
                consul.kv.put(entry.key, notice.model_dump_json())
        if errors:
            raise Temporary(errors[0])
    consul.kv.delete(DUE_NOTICES + ident)

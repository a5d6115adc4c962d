"""Opens and closes a VM's ports.

VMs share Bob's security groups, so a group never changes. It is named after its rules, and a VM
moves to the group with its new rules.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from openstack.exceptions import ConflictException, raise_from_response

from bob.cloud.defaults import GROUP, Cloud
from bob.errors import UsageError
from bob.vms import rules
from bob.vms.rules import Rule
from bob.vms.session import Session

Json = dict[str, Any]
PREFIX = "bob-rules-"
SPARE = 10  # unused groups are kept for a while, because backups refer to them
FIELDS = *Rule("tcp", 1, 1, "::/0").document(), "remote_group_id", "remote_address_group_id"


def open_ports(session: Session, server: Any, ports: str, source: str) -> Any:
    """Allow traffic on all NICs of a VM. Idempotent; the session must be in its project."""
    return _change(session, server, rules.parse(ports, source), ())


def close_ports(session: Session, server: Any, ports: str, source: str) -> Any:
    """Remove the rules for ports, by default of all sources. Warns of what stays open."""
    return _change(session, server, (), rules.parse(ports, source, ""))


def _key(rule: Json) -> str:
    return json.dumps({key: rule[key] for key in FIELDS if rule.get(key) is not None})


def changed(old: Iterable[Json], opened: Sequence[Rule], closed: Sequence[Rule]) -> set[str]:
    """Return Neutron's rules after a change, each as JSON. Others stay as they are. Pure."""
    found = [each.document() for each in opened]
    for each in old:
        if (rule := Rule.of(each)) and (left := rule.without(closed)) != [rule]:
            found += (part.document() for part in left)
        elif rule not in opened:
            found.append(each)
    return set(map(_key, found))


def _change(session: Session, server: Any, opened: Sequence[Rule], closed: Sequence[Rule]) -> Any:
    neutron = session.cloud.network
    ports = [e for e in neutron.ports(device_id=server.id) if e.is_port_security_enabled]
    if not ports:
        raise UsageError(f"{server.name} has no NIC with port security, so nothing is filtered")
    for port in ports:
        groups = [neutron.get_security_group(each) for each in port.security_group_ids]
        own = [each for each in groups if each.name.startswith((GROUP, PREFIX))]
        new = changed((rule for each in own for rule in each.security_group_rules), opened, closed)
        if opened and sum('"ingress"' in each for each in new) > rules.MOST:
            raise UsageError(f"a VM can have {rules.MOST} firewall rules", cure="Close some ports.")
        groups = [*(each for each in groups if each not in own), _ensure(session.cloud, new)]
        neutron.update_port(port, security_group_ids=[each.id for each in groups])
        for group in groups:
            for rule in filter(None, map(Rule.of, group.security_group_rules)):
                if any(map(rule.overlaps, closed)):
                    session.warn(
                        f"the group {group.name} still allows {rule.ports} from {rule.source}"
                    )
    _prune(session.cloud)
    return server


def _ensure(cloud: Cloud, wanted: set[str]) -> Any:
    """Find or create a group with exactly these rules. One edited by hand is left alone."""
    neutron, project = cloud.network, cloud.current_project_id
    name = PREFIX + hashlib.sha256("".join(sorted(wanted)).encode()).hexdigest()[:12]
    for each in neutron.security_groups(name=name, project_id=project):
        if set(map(_key, each.security_group_rules)) == wanted:
            return each
    group = neutron.create_security_group(name=name, description="Managed by bob vm open and close")
    defaults = {_key(each): each["id"] for each in group.security_group_rules}
    for key in defaults.keys() - wanted:
        neutron.delete_security_group_rule(defaults[key])
    if new := [
        json.loads(key) | {"security_group_id": group.id} for key in wanted - defaults.keys()
    ]:
        raise_from_response(
            neutron.post("/security-group-rules", json={"security_group_rules": new})
        )
    return neutron.get_security_group(group.id)


def _prune(cloud: Cloud) -> None:
    neutron, project = cloud.network, cloud.current_project_id
    used = {each for port in neutron.ports(project_id=project) for each in port.security_group_ids}
    own = (e for e in neutron.security_groups(project_id=project) if e.name.startswith(PREFIX))
    for each in sorted((e for e in own if e.id not in used), key=lambda e: e.created_at)[:-SPARE]:
        with suppress(ConflictException):
            neutron.delete_security_group(each)

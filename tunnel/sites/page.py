"""Renders the page. ElementTree escapes all text, as a manager's host has no template library."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import quote
from xml.etree.ElementTree import Element, tostring

from tunnel.sites.model import NOT_SHARED, STALE

Row = Mapping[str, Any]
Content = Element | str
ALERTS_SHOWN = 3
FRAME = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Sites · Bob</title>
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="stylesheet" href="/sites.css"><script defer src="/sites.js"></script>
{}</html>"""


def _tag(tag: str, /, *children: Content, kind: str = "", **attributes: str) -> Element:
    made = Element(tag, attributes | ({"class": kind} if kind else {}))
    for each in children:
        if not isinstance(each, str):
            made.append(each)
        elif len(made):
            made[-1].tail = (made[-1].tail or "") + each
        else:
            made.text = (made.text or "") + each
    return made


def _table(ident: str, titles: str, rows: Iterable[tuple[str, Iterable[Content]]]) -> Element:
    head = _tag("tr", *(_tag("th", each) for each in titles.split(", ")))
    body = (_tag("tr", *(_tag("td", each) for each in cells), kind=kind) for kind, cells in rows)
    return _tag(
        "div", _tag("table", _tag("thead", head), _tag("tbody", *body)), kind="table", id=ident
    )


def _share(used: float | None, total: float | None) -> Content:
    if used is None or not total:
        return "-"
    size = f"{total / 2**40:.1f} TiB" if total >= 2**40 else f"{total / 2**30:.0f} GiB"
    bar = _tag("progress", value=str(used), max=str(total))
    return _tag("div", bar, _tag("small", f"{used / total:.0%} of {size}"))


def _age(seconds: float) -> str:
    for length, unit in ((86400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 2 * length:
            return f"{seconds // length:.0f} {unit}"
    return f"{max(seconds, 0):.0f} s"


def _health(site: Row, now: float) -> Element:
    detail = site["headline"]
    if site["level"] == NOT_SHARED:
        detail = "In that cluster, run: bob tunnel share"
    elif site["level"] == STALE:
        last = f"Last read {_age(now - site['read'])} ago" if site["read"] else "Never read"
        detail = f"{last}: {site['error'] or 'reading it now'}"
    return _tag("div", _tag("b", site["level"]), _tag("small", detail))


def _site(site: Row, now: float) -> tuple[str, list[Content]]:
    alerts, down = site["alerts"], site["hosts_down"]
    more = [f"and {len(alerts) - ALERTS_SHOWN} more"] * (len(alerts) > ALERTS_SHOWN)
    return site["level"], [
        site["name"]
        if site["level"] == NOT_SHARED
        else _tag("a", site["name"], href=site["console"]),
        _health(site, now),
        _tag("div", *(_tag("small", each) for each in alerts[:ALERTS_SHOWN] + more)),
        f"{site['hosts'] or '-'}" + (f", {down} down" if down else ""),
        "-" if site["vms"] is None else str(site["vms"]),
        _share(site["memory_used"], site["memory"]),
        _share(site["storage_used"], site["storage"]),
        _tag("div", *(_tag("small", each) for each in site["versions"])),
        "-" if site["cost"] is None else f"{site['cost']:,.2f} {site['currency']}",
    ]


def _vm(vm: Row) -> tuple[str, list[Content]]:
    link = _tag("a", vm["name"], href=f"{vm['console']}/vms/{quote(vm['id'], safe='')}")
    state = f"{vm['state']} (stale)" if vm["stale"] else vm["state"]
    return STALE * vm["stale"], [link, vm["site"], state, vm["address"], vm["project"], vm["host"]]


def _totals(sites: list[Row]) -> str:
    costs = defaultdict[str, float](float)
    for each in sites:
        if each["cost"] is not None and each["level"] != STALE:
            costs[each["currency"]] += each["cost"]
    levels = ", ".join(f"{n} {level}" for level, n in Counter(e["level"] for e in sites).items())
    money = " + ".join(f"{total:,.2f} {currency}" for currency, total in costs.items())
    return f"{levels}." + (f" This month, without stale sites: {money}" if money else "")


def sites(view: Row, words: str, now: float) -> str:
    """Render all sites, and above them the VMs that a search has found."""
    hint, found = "Search VMs by name, address, project…", []
    field = _tag("input", type="search", name="q", value=words, placeholder=hint, title=hint)
    if words:
        note = "The first VMs that match" if view["more"] else "VMs that match"
        table = _table("vms", "VM, Site, State, Address, Project, Host", map(_vm, view["vms"]))
        found = [_tag("h2", note), table if view["vms"] else _tag("p", "None.")]
    titles = "Site, Health, Alerts, Hosts, VMs, Memory, Storage, Versions, This month"
    listed = _table("sites", titles, (_site(each, now) for each in view["sites"]))
    return _document(
        _tag("header", _tag("h1", "Sites"), _tag("form", field, role="search")),
        _tag("p", "The manager is not responding. This page is stale.", id="offline", hidden=""),
        _tag("main", *found, _tag("p", _totals(view["sites"])), listed),
    )


def login() -> str:
    """Render the page for a visitor without a session."""
    text = "To log in, get a new link on the manager: ", _tag("code", "bob tunnel ui")
    return _document(_tag("h1", "Sites"), _tag("p", *text, id="login"))


def _document(*parts: Element) -> str:
    return FRAME.format(tostring(_tag("body", *parts), "unicode", "html"))

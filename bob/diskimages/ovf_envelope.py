"""Parses an OVF descriptor into one form, whatever its version and vendor."""

from __future__ import annotations

import re
from functools import cached_property
from xml.etree.ElementTree import Element, TreeBuilder, XMLParser

from bob.diskimages.descriptors import count

UNITS = {
    "byte": 0,
    "kilobyte": 10,
    "megabyte": 20,
    "gigabyte": 30,
    "terabyte": 40,
    "kb": 10,
    "mb": 20,
    "gb": 30,
    "tb": 40,
    "kib": 10,
    "mib": 20,
    "gib": 30,
    "tib": 40,
}
SYSTEMS, NESTED = 100, 8
Item = dict[str, str]


class _Builder(TreeBuilder):
    """Drops namespaces and refuses entities. OVF 0.9 and oVirt name a section by its type."""

    def start(self, tag: str, attrs: dict[str, str]) -> Element:
        name, local = _local(tag), {_local(key): text for key, text in attrs.items()}
        if name in ("Section", "Content") and local.get("type", "").endswith("_Type"):
            name = local["type"].rpartition(":")[2].removesuffix("_Type")
        return super().start(name.replace("InstanceId", "InstanceID"), local)

    def end(self, tag: str) -> Element:
        return super().end(_local(tag))

    def doctype(self, *_: object) -> None:
        raise ValueError("it has a DOCTYPE")


def _local(name: str) -> str:
    return name.rpartition("}")[2]


class Envelope:
    """A parsed OVF, resolved to its default configuration. Raises `ValueError`, `ParseError`."""

    def __init__(self, text: str) -> None:
        parser = XMLParser(target=_Builder())  # noqa: S314 - without a DOCTYPE there is no entity
        parser.feed(text.lstrip())
        self.root: Element = parser.close()
        self.systems = list(self.root.iter("VirtualSystem"))
        if not 0 < len(self.systems) <= SYSTEMS:
            raise ValueError(f"it describes {len(self.systems)} VMs, and Bob reads 1 to {SYSTEMS}")
        self.files = _by(self.root.findall("References/File"), "id")
        self.disks = _by(self.root.findall(".//DiskSection/Disk"), "diskId")
        options = self.root.findall("DeploymentOptionSection/Configuration")
        options.sort(key=lambda each: each.get("default") not in ("true", "1"))
        self.configurations = [each.get("id", "") for each in options]

    def items(self, system: Element) -> dict[str, Item]:
        """Return a VM's devices by id."""
        found: dict[str, Item] = {}
        configured = set()
        for number, each in enumerate(system.iterfind("VirtualHardwareSection[1]/*")):
            if not each.tag.endswith("Item") or each.get("bound", "normal") != "normal":
                continue
            item = {field.tag: (field.text or "").strip() for field in each}
            ident = item.get("InstanceID", "")
            if "configuration" in each.attrib:
                configured.add(ident)
            if self._applies(each):
                # Only a configuration may amend an item. Any other repeated id is another device.
                is_new = not ident or (ident in found and ident not in configured)
                found.setdefault(f"#{number}" if is_new else ident, {}).update(item)
        return found

    def quantity(self, text: str) -> int:
        """Parse a number, or a reference to a property."""
        for _ in range(NESTED):
            if reference := re.fullmatch(r"\$\{(.+)\}", text.strip()):
                text = self._properties.get(reference[1]) or text
        return count(text.strip())

    def size(self, quantity: str, unit: str) -> int:
        """Convert a quantity with an OVF unit to bytes."""
        word = unit.lower().replace(" ", "").removesuffix("s")
        if power := re.fullmatch(r"bytes?\*(2|10)\^(\d\d?)", word):
            return int(self.quantity(quantity) * int(power[1]) ** int(power[2]))
        if word not in UNITS:
            raise ValueError(f"the unit {unit[:40]!r} is unknown")
        return self.quantity(quantity) << UNITS[word]

    def _applies(self, element: Element) -> bool:
        wanted = element.get("configuration")
        return wanted is None or not {*self.configurations[:1]}.isdisjoint(wanted.split())

    @cached_property
    def _properties(self) -> dict[str, str]:
        found = {}
        for section in self.root.iter("ProductSection"):
            for each in section.iterfind("Property"):
                values = [each, *filter(self._applies, each.iterfind("Value"))]
                key = section.get("class"), each.get("key"), section.get("instance")
                found[".".join(filter(None, key))] = values[-1].get("value", "")
        return found


def _by(elements: list[Element], key: str) -> dict[str, Element]:
    found: dict[str, Element] = {}
    for each in filter(lambda each: key in each.attrib, elements):
        if found.setdefault(each.attrib[key], each).attrib != each.attrib:
            raise ValueError(f"two {each.tag} elements have the id {each.attrib[key][:40]!r}")
    return found

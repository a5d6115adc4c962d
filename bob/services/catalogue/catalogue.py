"""Loads and validates built-in and custom services, reporting errors with line numbers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from graphlib import CycleError, TopologicalSorter
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path
from typing import Protocol

from pydantic import ValidationError

from bob.errors import Permanent, UsageError
from bob.services.catalogue.model import FORMER_EXPOSE, Service
from bob.services.catalogue.scripts import script
from inventory.document import Document, NotText, Place, decode, parse
from inventory.names import InventoryError, Violation

IMAGE_FOLDER = "image"  # shipped to the hosts as an image; the robot needs only the image's name
LARGEST_BYTES = 128 * 1024  # per service, because its files travel in an operation's record
KEY = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-")
# Directories that hold no service and may be unreadable for the web console or an operator.
ROOT_ONLY = ("__pycache__", "lost+found")
SERVICE_FILE = "service.yaml"
STORED = Path("bob/catalogue")  # Consul KV prefix of custom services' files
OF_A_KEY = "[key]"  # pydantic's location suffix for an invalid mapping key
VALUE_ERROR = "Value error, "  # pydantic's prefix for messages from our validators
SHARED_SCRIPTS = {"once.py": "sidecars.openstack.once", "alive.py": "sidecars.openstack.alive"}
AFTER = "depends"
NAMED = (AFTER, "colocation", "affinity", "anti_affinity")


class Catalogue:
    """The services under `root`, by default the data package `jobs`.

    The files are fixed for a release of Bob, so the listing and the definitions are cached.
    Services from `added` extend the catalogue, and shadow built-in ones of the same name.
    """

    def __init__(self, root: Traversable | None = None, added: Source | None = None) -> None:
        self._root = resources.files("jobs") if root is None else root
        own = Folder(self._root)
        self._sources: tuple[Source, ...] = (own,) if added is None else (added, own)
        self._read: dict[str, Service] = {}
        self._names: tuple[str, ...] | None = None
        self._extended: tuple[Mapping[str, str], Catalogue] | None = None

    def extended(self, stored: Mapping[str, str]) -> Catalogue:
        """Return the catalogue extended with the custom services stored in Consul.

        `stored` maps paths such as "web/service.yaml" to their content.
        """
        if not stored:
            return self
        found = self._extended  # read once: another thread may replace it
        if found is None or found[0] != stored:
            found = self._extended = (dict(stored), Catalogue(self._root, Stored(stored)))
        return found[1]

    def beside(self, added: Source) -> Catalogue:
        """Return a catalogue of the built-in services plus `added`."""
        return Catalogue(self._root, added)

    def names(self) -> tuple[str, ...]:
        """Return the sorted names of all services."""
        if self._names is None:
            self._names = tuple(sorted({n for source in self._sources for n in source.names()}))
        return self._names

    def service(self, name: str) -> Service:
        """Load a service. Raises `UsageError` if it is unknown, `Permanent` if it is invalid."""
        if name in self._read:
            return self._read[name]
        try:
            return self._read.setdefault(name, read_service(self._source(name), name).service)
        except InventoryError as error:
            raise Permanent(f"the catalogue is invalid:\n{error}") from error

    def check(self) -> None:
        """Validate all services and their relations. Raises `Permanent` listing the errors."""
        entries: dict[str, Entry] = {}
        violations: list[Violation] = []
        for name in self.names():
            try:
                entries[name] = read_service(self._source(name), name)
            except InventoryError as error:
                violations += error.violations
        violations += broken_rules(entries) if not violations else ()
        if violations:
            raise Permanent(f"the catalogue is invalid:\n{InventoryError(violations)}")

    def in_order(self, *names: str) -> tuple[Service, ...]:
        """Return the named services and their transitive dependencies, dependencies first."""
        found: dict[str, Service] = {}
        todo = [*names]
        while todo:
            current = todo.pop()
            if current not in found:
                found[current] = self.service(current)
                todo += found[current].depends
        graph = {service.name: service.depends for service in found.values()}
        try:
            return tuple(found[each] for each in TopologicalSorter(graph).static_order())
        except CycleError as error:
            raise Permanent(
                f"services depend on each other: {' -> '.join(error.args[1])}"
            ) from error

    def text(self, service: str, file: str) -> str:
        """Read one of a service's text files. Raises `Permanent` if it is unreadable."""
        source = self._source(service)
        try:
            return source.text(service, file)
        except (OSError, NotText) as error:
            where = source.where(service, file)
            raise Permanent(f"{where} cannot be read: {error}") from error

    def shared(self, file: str) -> str:
        """Read a text file that is shared by all job templates."""
        if file in SHARED_SCRIPTS:
            return script(SHARED_SCRIPTS[file])
        return (self._root / "shared" / file).read_text(encoding="utf-8")

    def where(self, service: str, file: str) -> Path:
        """Return the path of a service's file for use in messages."""
        return self._source(service).where(service, file)

    def files(self, service: str, folder: str) -> dict[str, bytes]:
        """Read all files in a service's subdirectory, keyed by relative path ("www/health")."""
        return self._source(service).files(service, folder)

    def is_own(self, service: str) -> bool:
        """Return whether a service is built in rather than custom."""
        return self._source(service) is self._sources[-1] and self._root == resources.files("jobs")

    def _source(self, name: str) -> Source:
        for source in self._sources:
            if name in source.names():
                return source
        raise UsageError(
            f"there is no service {name!r}", cure=f"Available: {', '.join(self.names())}."
        )


@cache
def own_catalogue() -> Catalogue:
    """Return the built-in catalogue, shared by the process so that files are compiled once."""
    return Catalogue()


def with_folder(own: Catalogue, folder: Path) -> Catalogue:
    """Return the built-in catalogue plus the services in `folder`, fully validated.

    Raises `UsageError` if the directory has no service or reuses a built-in name, and `Permanent`
    listing the errors in its files.
    """
    if not folder.is_dir():
        raise UsageError(
            f"{folder} is not a directory",
            cure="Give a directory with the same layout as Bob's jobs/.",
        )
    added = Folder(folder)
    if not added.names():
        raise UsageError(
            f"{folder} contains no service", cure=f"A service is a directory with a {SERVICE_FILE}."
        )
    if taken := sorted(set(added.names()) & set(own.names())):
        raise UsageError(
            f"{folder}: {', '.join(taken)} is one of Bob's own services", cure="Use another name."
        )
    made = own.beside(added)
    made.check()
    return made


def texts(folder: Path, service: str) -> dict[str, str]:
    """Read a custom service's files, except its image, keyed by path ("web/service.yaml").

    Raises `UsageError` if a file is not text, a name is not a valid Consul key, or the total is too
    large.
    """
    found: dict[str, str] = {}
    for file in sorted(path for path in (folder / service).rglob("*") if path.is_file()):
        relative = file.relative_to(folder)
        if relative.parts[1] == IMAGE_FOLDER:
            continue
        if not set("".join(relative.parts)) <= KEY:
            raise UsageError(
                f"{file}: this name is not a valid Consul key",
                cure="Use letters, digits and _ . - only.",
            )
        try:
            found[relative.as_posix()] = decode(file.read_bytes())
        except (OSError, NotText) as error:
            raise UsageError(f"{file} is not a readable text file: {error}") from error
    size = sum(len(text.encode()) for text in found.values())
    if size > LARGEST_BYTES:
        raise UsageError(
            f"{folder / service}: {size} bytes of text; the limit is {LARGEST_BYTES}",
            cure=f"Put the content into the service's image (directory {IMAGE_FOLDER}).",
        )
    return found


class Source(Protocol):
    """A provider of services and their files."""

    def names(self) -> tuple[str, ...]:
        """Return the sorted service names."""

    def text(self, service: str, file: str) -> str:
        """Read one of a service's text files. Raises `FileNotFoundError` or `NotText`."""

    def where(self, service: str, file: str) -> Path:
        """Return the path of a file for use in messages."""

    def files(self, service: str, folder: str) -> dict[str, bytes]:
        """Read all files in a service's subdirectory, keyed by relative path ("www/health")."""


class Folder:
    """A source on disk, in which each subdirectory with a `service.yaml` is a service."""

    def __init__(self, root: Traversable) -> None:
        self._root = root
        self._names: tuple[str, ...] | None = None

    def names(self) -> tuple[str, ...]:
        """Return the sorted service names, cached after the first call."""
        if self._names is None:
            folders = (e for e in self._root.iterdir() if e.name not in ROOT_ONLY and e.is_dir())
            self._names = tuple(sorted(e.name for e in folders if (e / SERVICE_FILE).is_file()))
        return self._names

    def text(self, service: str, file: str) -> str:
        return decode((self._root / service / file).read_bytes())

    def where(self, service: str, file: str) -> Path:
        return Path(str(self._root / service / file))

    def files(self, service: str, folder: str) -> dict[str, bytes]:
        return dict(_walk(self._root / service / folder, ""))


class Stored:
    """A source of files stored in Consul, keyed by path ("web/service.yaml"). Has no images."""

    def __init__(self, contents: Mapping[str, str]) -> None:
        self._contents = dict(contents)

    def names(self) -> tuple[str, ...]:
        end = f"/{SERVICE_FILE}"
        return tuple(sorted(p.removesuffix(end) for p in self._contents if p.endswith(end)))

    def text(self, service: str, file: str) -> str:
        try:
            return self._contents[f"{service}/{file}"]
        except KeyError:
            raise FileNotFoundError(f"{STORED / service / file} is not in Consul") from None

    def where(self, service: str, file: str) -> Path:
        return STORED / service / file

    def files(self, service: str, folder: str) -> dict[str, bytes]:
        begin = f"{service}/{folder}/"
        return {
            path.removeprefix(begin): content.encode()
            for path, content in self._contents.items()
            if path.startswith(begin)
        }


def _walk(folder: Traversable, prefix: str) -> Iterator[tuple[str, bytes]]:
    for entry in folder.iterdir():
        if entry.is_dir():
            yield from _walk(entry, f"{prefix}{entry.name}/")
        else:
            yield prefix + entry.name, entry.read_bytes()


@dataclass(frozen=True)
class Entry:
    """A service and its YAML document, which provides line numbers for errors."""

    service: Service
    document: Document


def read_service(source: Source, name: str) -> Entry:
    """Parse and validate a `service.yaml`. Raises `InventoryError`, with line numbers."""
    file = source.where(name, SERVICE_FILE)
    try:
        document = parse(file, source.text(name, SERVICE_FILE))
    except NotText as error:
        raise InventoryError([Violation(file, error.line, "", str(error))]) from None
    if not isinstance(document.data, dict):
        raise InventoryError([document.violation((), "must be a mapping of keys to values")])
    violations = list(document.violations)
    # Pydantic's error locations include parts that are not in the file, and are dropped below:
    # union tags in "<>", and OF_A_KEY, which blames a key rather than its value.
    data = {**document.data, "name": name}
    if "expose" in data and FORMER_EXPOSE in data:
        message = f"is an alias of expose, which is also set: remove {FORMER_EXPOSE}"
        violations.append(document.violation((FORMER_EXPOSE,), message))
        del data[FORMER_EXPOSE]
    try:
        service = Service.model_validate(data)
    except ValidationError as error:
        violations += (
            document.violation(
                tuple(s for s in details["loc"] if s != OF_A_KEY and not str(s).startswith("<")),
                "unknown key"
                if details["type"] == "extra_forbidden"
                else details["msg"].removeprefix(VALUE_ERROR),
            )
            for details in error.errors()
        )
    if "name" in document.data:
        violations.append(
            document.violation(("name",), "unknown key: the directory name is the service name")
        )
    if violations:
        raise InventoryError([*violations, *document.odd])
    return Entry(service, document)


def broken_rules(entries: Mapping[str, Entry]) -> Iterator[Violation]:
    """Yield violations of the rules that span services."""
    for name in sorted(entries):
        entry = entries[name]
        for judge in (_unknown, _shared):
            for place, message in judge(entry, entries):
                yield entry.document.violation(place, message)
    yield from _port_clashes(entries)
    yield from _circles(entries)


def _unknown(entry: Entry, known: Mapping[str, Entry]) -> Iterator[tuple[Place, str]]:
    for field in NAMED:
        for position, name in enumerate(getattr(entry.service, field)):
            if name == entry.service.name:
                yield (field, position), "a service cannot refer to itself"
            elif name not in known:
                yield (field, position), f"there is no service {name!r}"


def _shared(entry: Entry, entries: Mapping[str, Entry]) -> Iterator[tuple[Place, str]]:
    for name, parameter in entry.service.secrets.items():
        for other in parameter.shared_with:
            place = ("parameters", name, "shared_with", other)
            if other not in entries:
                yield place, f"there is no service {other!r}"
            elif other not in entry.service.depends:
                yield place, f"{other!r} must be in depends: it gets the secret first"


def _port_clashes(entries: Mapping[str, Entry]) -> Iterator[Violation]:
    """Yield fixed ports that are claimed twice, since any two services may share a node.

    A service may be exposed on its own port, because the load balancer then binds only the VIP.
    """
    owners: dict[int, tuple[str, str]] = {}
    for name in sorted(entries):
        service = entries[name].service
        ports: list[tuple[Place, int | str]] = [
            (("ports", label), port) for label, port in service.ports.items()
        ]
        if service.expose and service.expose.port not in service.ports.values():
            key = FORMER_EXPOSE if FORMER_EXPOSE in entries[name].document.data else "expose"
            ports.append(((key, "port"), service.expose.port))
        for place, port in ports:
            if not isinstance(port, int):
                continue
            if port in owners:
                owner, theirs = owners[port]
                message = f"port {port} belongs to {owner} ({theirs})"
                yield entries[name].document.violation(place, message)
            owners.setdefault(port, (name, str(place[-1] if place[0] == "ports" else place[0])))


def _circles(entries: Mapping[str, Entry]) -> Iterator[Violation]:
    graph = {
        name: [each for each in entry.service.depends if each in entries and each != name]
        for name, entry in entries.items()
    }
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        circle: list[str] = error.args[1]
        entry = entries[circle[0]]
        yield entry.document.violation((AFTER,), f"depend on each other: {' -> '.join(circle)}")

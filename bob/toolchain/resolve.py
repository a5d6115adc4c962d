"""Implements `ensure`: gets each requested tool from the first source that has it.

The user's directory, the cache and offline bundles are checked first, without a lock. Missing tools
are fetched in parallel, each under its own lock. With the lock held, the cache is checked again,
since another run may have filled it. Then the release archive, conda-forge and a source build are
tried.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from bob.toolchain.cache import locked
from bob.toolchain.children import Children
from bob.toolchain.model import NoSource, Run, Source, Tool, Toolchain, Unavailable, Wanted
from bob.toolchain.progress import SILENT, Progress
from bob.toolchain.sources.build import Build
from bob.toolchain.sources.bundled import Bundled
from bob.toolchain.sources.cached import Cached
from bob.toolchain.sources.conda import Conda
from bob.toolchain.sources.given import Given
from bob.toolchain.sources.release import VENDOR, Release
from bob.toolchain.tools import SANDBOX_CONSUL, TOOLS, spec_of

LOCAL: tuple[Source, ...] = (Cached(), Bundled())
OWN_SOURCE = (
    "Give a directory with the binary (--path, or toolchain.path in the inventory), or a mirror of "
    "the vendor's archives (--mirror, or toolchain.mirror)."
)


def ensure(
    names: Iterable[str] | None = None,
    *,
    versions: Mapping[str, str] | None = None,
    path: Path | None = None,
    mirror: str | None = None,
    sha256: Mapping[str, str] | None = None,
    progress: Progress = SILENT,
) -> Toolchain:
    """Return the named tools (default: all three) verified, fetching them if necessary.

    `versions` and `sha256` are keyed by tool name; a checksum is that of the vendor's zip archive
    for this platform. `path` is a directory of the user's own binaries, and `mirror` replaces the
    vendor's base URL.

    Raises `UsageError` for invalid arguments, `Permanent` if no source has a tool or a checksum is
    wrong, and `DeadlinePassed` if another run holds a tool's lock for too long.
    """
    wanted = wanted_tools(names, versions, sha256)
    quick = list(LOCAL)
    if path is not None:
        given = Given(path)
        given.check()
        quick.insert(0, given)
    slow: list[Source] = [Release(mirror or VENDOR), Conda(), Build()]
    return find_all(wanted, quick, slow, Run(progress, Children()))


def ensure_for_sandbox(names: Iterable[str] | None = None) -> Toolchain:
    """Call `ensure` with the versions that sandboxes and tests run. Never for real hosts."""
    return ensure(names, versions=sandbox_versions())


def sandbox_versions(mirror: str | None = None, progress: Progress = SILENT) -> dict[str, str]:
    """Return a new sandbox's version overrides by tool name.

    There are none if the vendor's Consul is available, which this tries to download. Once the
    fallback is cached the vendor is not contacted again, so the call returns immediately.
    """
    run = Run(progress, Children())
    fallback = {"consul": SANDBOX_CONSUL}
    for versions in ({}, fallback):
        if _first(wanted_tools(["consul"], versions, None)[0], LOCAL, run):
            return versions
    try:
        find_all(wanted_tools(["consul"], None, None), [], [Release(mirror or VENDOR)], run)
    except NoSource:
        return fallback
    return {}


def status(
    *,
    versions: Mapping[str, str] | None = None,
    path: Path | None = None,
    sha256: Mapping[str, str] | None = None,
) -> dict[str, Tool | None]:
    """Return the locally available tools by name, with None for those that need fetching."""
    quick = (Given(path), *LOCAL) if path else LOCAL
    run = Run(SILENT, Children())
    return {one.name: _first(one, quick, run) for one in wanted_tools(None, versions, sha256)}


def wanted_tools(
    names: Iterable[str] | None,
    versions: Mapping[str, str] | None,
    sha256: Mapping[str, str] | None,
) -> list[Wanted]:
    """Fill in the default versions. Raises `UsageError` for an unknown tool name."""
    versions, sha256 = versions or {}, sha256 or {}
    for name in (*versions, *sha256):
        spec_of(name)
    specs = [spec_of(name) for name in (TOOLS if names is None else names)]
    pins = {name: pin.lower() for name, pin in sha256.items()}
    return [
        Wanted(spec, versions.get(spec.name, spec.version), pins.get(spec.name)) for spec in specs
    ]


def find_all(
    wanted: Sequence[Wanted], quick: Sequence[Source], slow: Sequence[Source], run: Run
) -> Toolchain:
    """Try the `quick` sources without a lock, then fetch what is missing from the `slow` ones."""
    found: dict[str, Tool] = {}
    missing = []
    for one in wanted:
        if tool := _first(one, quick, run):
            found[one.name] = tool
        else:
            missing.append(one)
    if missing:
        found.update(_fetch(missing, slow, run))
    return Toolchain({one.name: found[one.name] for one in wanted})


def _first(wanted: Wanted, sources: Sequence[Source], run: Run) -> Tool | None:
    for source in sources:
        with contextlib.suppress(Unavailable):
            return source.find(wanted, run)
    return None


def _fetch(missing: Sequence[Wanted], slow: Sequence[Source], run: Run) -> dict[str, Tool]:
    """Fetch the tools in parallel. The first failure, or Ctrl-C, cancels the rest."""
    from concurrent.futures import ThreadPoolExecutor

    from bob.waiting import some_ended

    found: dict[str, Tool] = {}
    with ThreadPoolExecutor(len(missing), "toolchain") as pool:
        try:
            running = {pool.submit(_fetch_one, one, slow, run) for one in missing}
            while running:
                ended, running = some_ended(running)
                tools = [task.result() for task in ended]
                found |= {tool.name: tool for tool in tools}
        except BaseException:
            run.children.stop()
            raise
    return found


def _fetch_one(wanted: Wanted, slow: Sequence[Source], run: Run) -> Tool:
    """Fetch one tool under its lock. Raises `NoSource` with every source's reason."""
    reasons: list[Unavailable] = []
    with locked(wanted.name, run):
        tool = _first(wanted, [Cached()], run)
        for source in slow:
            if tool:
                break
            try:
                tool = source.find(wanted, run)
            except Unavailable as reason:
                if reason.message:
                    reasons.append(reason)
                    run.progress.stage(wanted.name, f"no {source.name}: {reason.message}")
    if tool is None:
        causes = "; ".join(reason.message for reason in reasons)
        raise NoSource(
            f"no source has {wanted.name} {wanted.version}: {causes}",
            cure=" ".join([OWN_SOURCE, *(reason.cure for reason in reasons if reason.cure)]),
        )
    run.progress.finished(wanted.name, f"{tool.version} ready, from {tool.source}")
    return tool

"""`ensure`: each wanted tool from the first source that has it.

The user's folder, the cache and offline bundles are asked first, without a lock. What they lack is
fetched under the tool's lock, several tools side by side: when the lock is ours the cache is asked
once more, since another run may have filled it, then the release archive, conda-forge and the
build are tried.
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
    """Have the named tools (default: all three) ready to run, verified.

    `versions` and `sha256` go by tool name; a sum is that of the vendor's zip archive for this
    platform. `path` is a folder with own binaries, `mirror` replaces the vendor's base address.
    Raises `UsageError` for what the caller gave, `Permanent` when no source has a tool or a sum is
    wrong, `DeadlinePassed` when another run holds a tool too long.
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
    """`ensure` with the versions that sandboxes and tests run. Never for real hosts."""
    return ensure(names, versions=sandbox_versions())


def sandbox_versions(mirror: str | None = None, progress: Progress = SILENT) -> dict[str, str]:
    """The versions in which a new sandbox differs from the defaults, by tool name.

    None with the vendor's Consul, which is downloaded here if possible. Once the fallback is in the
    cache the vendor is not asked again, so this answers at once.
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
    """What `ensure` would return at once, by tool name; None for what it would have to fetch."""
    quick = (Given(path), *LOCAL) if path else LOCAL
    run = Run(SILENT, Children())
    return {one.name: _first(one, quick, run) for one in wanted_tools(None, versions, sha256)}


def wanted_tools(
    names: Iterable[str] | None,
    versions: Mapping[str, str] | None,
    sha256: Mapping[str, str] | None,
) -> list[Wanted]:
    """Complete the caller's options with the default versions. Unknown names are a `UsageError`."""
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
    """Ask the `quick` sources without a lock, then fetch what is missing from the `slow` ones."""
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
    """Fetch side by side. The first failure, or Ctrl-C, ends all the others."""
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

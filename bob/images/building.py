"""Builds image layers in dependency order, two at a time where they are independent."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from graphlib import TopologicalSorter

from bob.errors import PreflightRefused
from bob.images import store
from bob.images.layering import Layering
from bob.images.model import Recipe
from bob.images.recipes import Recipes
from bob.images.store import Layer
from bob.machine import apt
from bob.machine.caching import Say
from bob.toolchain.children import Children
from bob.waiting import some_ended

AT_ONCE = 2  # each build unpacks on one thread; more would only contend for the disk
_NEEDED = ("debootstrap", "unshare", "apt-get")


def check() -> None:
    """Raise `PreflightRefused` unless this machine can build images."""
    if os.geteuid() != 0:
        raise PreflightRefused(
            "building an image needs root: packages are installed in a separate root file system",
            cure="Run the same command with sudo.",
        )
    path = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
    if missing := [name for name in _NEEDED if not shutil.which(name, path=path)]:
        raise PreflightRefused(
            f"building an image needs these tools: {', '.join(missing)}",
            cure="apt-get update && apt-get install --yes apt debootstrap util-linux",
        )


def build(recipes: Recipes, names: Iterable[str], *, fresh: bool, say: Say) -> list[Layer]:
    """Build the missing layers of the named images, or of all images if none is named.

    `fresh` rebuilds every layer with the latest packages; an unchanged layer keeps its digest.
    Returns the layers in dependency order. Raises `UsageError`, `PreflightRefused`, `Permanent` or
    `ScopeHeld`.
    """
    check()
    wanted = recipes.in_order(names)
    release = {recipe.name: recipes.chain(recipe.name)[0].debian or "" for recipe in wanted}
    children = Children()
    layering = layering_for(release.values(), children, fresh=fresh, say=say)
    done: dict[str, Layer] = {}

    def one(recipe: Recipe) -> Layer:
        below = [done[each.name] for each in recipes.chain(recipe.name)[:-1]]
        return layering.layer(recipe, below, release[recipe.name])

    each_after_what_it_needs(wanted, one, done, children.stop)
    return [done[recipe.name] for recipe in wanted]


def layering_for(releases: Iterable[str], children: Children, *, fresh: bool, say: Say) -> Layering:
    """Create a layer builder that takes these Debian releases from this machine's mirror."""
    store.home().mkdir(parents=True, exist_ok=True)
    keys = apt.keyring(store.home() / "keys.gpg")
    sources = {each: apt.source_lines(each, keys=keys) for each in sorted(set(releases))}
    return Layering(sources, children, fresh=fresh, say=say, keys=keys)


def each_after_what_it_needs(
    wanted: Iterable[Recipe],
    one: Callable[[Recipe], Layer],
    done: dict[str, Layer],
    stop: Callable[[], None],
) -> None:
    """Call `one` for each recipe in dependency order, collecting the results in `done`.

    On the first failure or an interrupt, calls `stop` to kill the running builds.
    """
    by_name = {recipe.name: recipe for recipe in wanted}
    order = TopologicalSorter({n: [r.base] if r.base else [] for n, r in by_name.items()})
    order.prepare()
    with ThreadPoolExecutor(AT_ONCE) as pool:
        running: set[Future[Layer]] = set()
        try:
            while order.is_active():
                running |= {pool.submit(one, by_name[name]) for name in order.get_ready()}
                ended, running = some_ended(running)
                for future in ended:
                    layer = future.result()
                    done[layer.name] = layer
                    order.done(layer.name)
        except BaseException:
            stop()
            pool.shutdown(cancel_futures=True)
            raise

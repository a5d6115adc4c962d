"""Keeps released modules importable under their old names after they have moved."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    from importlib.abc import Loader


class _Aliases:
    """An import hook that resolves old module names to the new modules."""

    def __init__(self, names: dict[str, str]) -> None:
        self._names = names

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return ModuleSpec(name, cast("Loader", self)) if name in self._names else None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._names[module.__name__])


def redirect(old: str, new: str, modules: Iterable[str]) -> None:
    """Make these modules of the package `new` importable from the package `old` too."""
    sys.meta_path.append(_Aliases({f"{old}.{name}": f"{new}.{name}" for name in modules}))

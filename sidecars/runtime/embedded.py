"""Imports modules from source texts. A shipped script starts with this module's own source."""

import importlib.machinery
import sys


class Embedded:
    """A finder and loader for `sys.meta_path`. Every module is also a package."""

    def __init__(self, sources: dict[str, str]) -> None:
        self._sources = sources

    def find_spec(self, name: str, *_: object) -> importlib.machinery.ModuleSpec | None:
        if name not in self._sources:
            return None
        return importlib.machinery.ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: object) -> None:
        """Return None, so that Python creates the module in the default way."""

    def exec_module(self, module: object) -> None:
        self.execute(vars(module)["__name__"], vars(module))

    def execute(self, name: str, namespace: dict[str, object]) -> None:
        """Run a module's source in a namespace."""
        code = compile(self._sources[name], f"{name}.py", "exec", dont_inherit=True)
        exec(code, namespace)  # noqa: S102 - Bob's own source


def embed(sources: dict[str, str]) -> Embedded:
    """Make these modules importable."""
    modules = Embedded(sources)
    sys.meta_path.insert(0, modules)
    return modules

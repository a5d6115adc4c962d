"""The `NodeFile` type, and rendering of the packaged templates in `templates/node`.

Jinja is imported on first use, since an idle bob-agent does not need it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cache
from importlib import resources
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from jinja2 import Environment


@dataclass(frozen=True)
class NodeFile:
    """A file on a node. Its content is not shown by `repr`: it may hold secrets."""

    path: str
    content: bytes = field(repr=False)
    mode: int = 0o644
    owner: str = "root"
    group: str = "root"


def text_file(path: str, content: str, mode: int = 0o644) -> NodeFile:
    """Create a `NodeFile` from text, world-readable by default."""
    return NodeFile(path, content.encode(), mode)


def render(template: str, **values: Any) -> str:
    """Render a template. An undefined variable is an error."""
    return _environment().get_template(template).render(**values)


def _source(name: str) -> str:
    return (resources.files("templates") / "node" / name).read_text(encoding="utf-8")


@cache
def _environment() -> Environment:
    from jinja2 import Environment, FunctionLoader, StrictUndefined

    return Environment(
        loader=FunctionLoader(_source),
        undefined=StrictUndefined,
        autoescape=False,  # noqa: S701 - no HTML is made here
        trim_blocks=True,
        keep_trailing_newline=True,
    )

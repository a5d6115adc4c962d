"""Bundles a sidecar module and the Bob modules it imports into one script for a Nomad job.

The script is part of the job, so any change to it restarts the service. Comments, docstrings and
blank lines are therefore stripped. The rest is copied line by line, because the output of
`ast.unparse` varies between Python versions.
"""

from __future__ import annotations

import io
import re
import tokenize
from collections.abc import Iterator, Mapping
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable

from bob.errors import Permanent

ROOTS = ("sidecars", "galera_bootstrap", "tunnel")
LOADER = "sidecars.runtime.embedded"
RUNTIME = """\
from sidecars.runtime import daemon, files, process
from sidecars.runtime.consul import Consul, Entry, Session, Unreachable
from sidecars.runtime.health import answer_checks
"""


@cache
def script(module: str) -> str:
    """Return a self-contained script that behaves like `module`. Raises `Permanent`."""
    return _standalone(module, _source(module))


@cache
def package(name: str) -> Mapping[str, str]:
    """Return a package's sources by file name, for custom job templates. Raises `Permanent`.

    Such templates do not ship the sidecar runtime, so it is embedded in `__init__.py`.
    """
    if name not in ("localconsul", *ROOTS[1:]):
        raise Permanent(f"unknown package {name!r}")
    entries = () if name == "localconsul" else files(name).iterdir()
    modules = sorted(each.name for each in entries if each.name.endswith(".py"))
    texts = {file: _source(f"{name}.{file.removesuffix('.py')}") for file in modules}
    return texts | {"__init__.py": _standalone("_runtime", RUNTIME)}


def uncommented(text: str, mark: str = "#") -> str:
    """Strip the comment lines from a shell or Erlang script."""
    return re.sub(rf"(?m)^[ \t]*{re.escape(mark)}(?!!).*\n", "", text)


def stripped(source: str) -> str:
    """Strip comments, docstrings and blank lines from Python source."""
    lines = dict(enumerate(source.split("\n"), start=1))
    for token in _tokens(source):
        row, column = token.start
        if token.type in (tokenize.COMMENT, tokenize.NL) and row in lines:
            lines[row] = lines[row][:column].rstrip()
            if not lines[row]:
                del lines[row]
    for statement, alone in _statements(source):
        if all(token.type == tokenize.STRING for token in statement):
            first, column = statement[0].start
            for row in range(first + 1, statement[-1].end[0] + 1):
                lines.pop(row, None)
            if alone:
                lines[first] = lines[first][:column] + "pass"
            else:
                del lines[first]
    return "\n".join(lines.values())


def _tokens(source: str) -> Iterator[tokenize.TokenInfo]:
    """Tokenize source. Building ASTs for all sidecars would grow the robot by megabytes."""
    return tokenize.generate_tokens(io.StringIO(source).readline)


def _statements(source: str) -> Iterator[tuple[list[tokenize.TokenInfo], bool]]:
    """Yield each logical line, and whether it is the only one in its block."""
    statement: list[tokenize.TokenInfo] = []
    opens = ended = False
    for token in _tokens(source):
        if token.type in (tokenize.COMMENT, tokenize.NL):
            continue
        if ended:
            yield statement, opens and token.type == tokenize.DEDENT
            statement, opens, ended = [], False, False
        if token.type == tokenize.NEWLINE:
            ended = bool(statement)
        elif token.type == tokenize.INDENT:
            opens = True
        elif token.type != tokenize.DEDENT:
            statement.append(token)


def _standalone(name: str, source: str) -> str:
    sources, pending = {name: source}, [source]
    while pending:
        for module in _imports(pending.pop()):
            if module not in sources:
                sources[module] = _source(module)
                pending.append(sources[module])
    if len(sources) == 1:
        return source
    if any("'''" in text for text in sources.values()):
        raise Permanent(f"cannot ship {name}: its source contains '''")
    table = "".join(f"{key!r}: r'''\n{sources[key]}''',\n" for key in sorted(sources))
    return f"{_source(LOADER)}embed({{\n{table}}}).execute({name!r}, globals())\n"


def _imports(source: str) -> Iterator[str]:
    """Yield the Bob modules that `source` imports, with their parent packages."""
    for statement, _ in _statements(source):
        if statement[0].string in ("from", "import"):
            words = " ".join(token.string for token in statement if token.string not in "()")
            origin, _, imported = words.replace(" . ", ".").partition("import ")
            base = f"{origin.split()[1]}." if origin else ""
            for alias in filter(str.strip, imported.split(",")):
                parts = f"{base}{alias.split()[0]}".split(".")
                names = (".".join(parts[:end]) for end in range(1, len(parts) + 1))
                yield from filter(_file, names)


@cache
def _source(module: str) -> str:
    file = _file(module)
    if file is None:
        raise Permanent(f"unknown sidecar {module!r}")
    return stripped(file.read_text(encoding="utf-8"))


def _file(module: str) -> Traversable | None:
    root, *path = module.split(".")
    if root not in ROOTS or not all(part.isidentifier() for part in path):
        return None
    base = "/".join(path)
    names = (f"{base}.py", f"{base}/__init__.py") if path else ("__init__.py",)
    return next((file for name in names if (file := files(root) / name).is_file()), None)

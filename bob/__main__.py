"""The `bob` entry point: dispatches commands and turns errors into messages and exit codes.

Libraries are imported lazily to keep `bob --version` fast.
"""

from __future__ import annotations

import errno
import gc
import io
import os
import sys
from functools import partial
from typing import TYPE_CHECKING, Any

from bob import __version__
from bob.errors import INTERRUPTED, BobError
from bob.version import full as full_version

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from types import FrameType

    import typer

QUICK = {("status",): "_status", ("ha", "status"): "_ha_status", ("vm", "ls"): "_vm_list"}
"""The most frequent commands, mapped to the module whose `show` implements each.

Loading typer takes longer than running them, so their common forms are parsed without it.
"""

UNWRITABLE = (
    errno.EACCES,
    errno.EPERM,
    errno.EROFS,
    errno.ENOSPC,
    errno.EDQUOT,
    errno.ENOTDIR,
)

HELP = f"Build and run a self-healing private cloud. (bob {__version__})"
EXIT_CODES = (
    "Exit codes: 0 success, 1 failure, 2 usage error or invalid inventory, 3 preflight failed, "
    "4 changes pending, 5 blocked by another operation, 6 refused by a safety check, 7 timeout, "
    "8 recorded but unfinished, 9 degraded, 130 interrupted."
)


def build_app(arguments: Sequence[str] = ()) -> typer.Typer:
    """Build the Typer app from the modules of `bob.commands`.

    Each module defines either a command function named after itself or `register(app)`. If
    `arguments` starts with a known command, only that module is loaded, because typer is slow with
    many commands.
    """
    import importlib
    import pkgutil

    import typer

    import bob.commands
    from bob.commands._help import BySubject

    app = typer.Typer(
        name="bob",
        cls=BySubject,
        help=HELP,
        epilog=EXIT_CODES,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )

    def show_version(wanted: bool) -> None:
        if wanted:
            typer.echo(full_version())
            raise typer.Exit

    @app.callback()
    def root(
        version: bool = typer.Option(
            False,
            "--version",
            is_eager=True,
            callback=show_version,
            help="Show the version and exit.",
        ),
    ) -> None:
        """Declare `--version`, which is handled by its own callback."""

    modules = sorted(m.name for m in pkgutil.iter_modules(bob.commands.__path__))
    verbs = {name.replace("_", "-"): name for name in modules if not name.startswith("_")}
    wanted = [verbs[word] for word in arguments[:1] if word in verbs]
    for name in wanted or verbs.values():
        module = importlib.import_module(f"bob.commands.{name}")
        if hasattr(module, "register"):
            module.register(app)
        else:
            app.command(name.replace("_", "-"))(getattr(module, name))
    return app


def main(arguments: list[str] | None = None) -> None:
    """Run one command and exit with its code."""
    given = sys.argv[1:] if arguments is None else arguments
    if given[:1] == ["--version"]:  # fast path that skips the CLI libraries
        sys.stdout.write(f"{full_version()}\n")
        sys.exit()
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")  # discovery scans every package
    gc.set_threshold(50_000)  # GC during imports costs 10% of a quick command's run time
    from bob import logs

    for stream in (sys.stdout, sys.stderr):  # the terminal may not support every character
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")
    _terminate_like_interrupt()
    logs.start("-".join(word for word in given[:2] if word.isidentifier()) or "bob")
    code = run(given)
    try:
        sys.stdout.flush()
    except (OSError, ValueError):  # broken pipe or full disk: discard the remaining output
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        code = code or 1
    sys.exit(code)


def run(arguments: list[str]) -> int:
    """Run one command; return its exit code. Every error becomes a message on stderr."""
    from bob import console, logs

    log = logs.get()
    secret = arguments[:1] in (["alert"], ["monitoring"])  # their URLs may contain a token anywhere
    own = arguments[: [*arguments, "--"].index("--")]  # the rest is the user's own command
    log.info("started", version=__version__, arguments=own[:2] if secret else own)
    try:
        if show := quick(arguments):
            show()
            return 0
        return _read_by_typer(arguments)
    except BobError as error:
        log.error("failed", error=str(error), kind=type(error).__name__, exc_info=True)
        _say(error.message, error.cure)
        return error.exit_code
    except KeyboardInterrupt:
        log.warning("interrupted")
        console.err.print("Interrupted.")
        return INTERRUPTED
    except OSError as error:
        if error.errno not in UNWRITABLE:
            return _bug(error)
        log.error("failed", exc_info=True)
        _say(*_unwritable(error))
        return 1
    except Exception as error:  # last resort: anything caught here is a bug in Bob
        return _bug(error)


def quick(arguments: Sequence[str]) -> Callable[[], None] | None:
    """Return the handler for a command in `QUICK`, or None if typer must parse the arguments."""
    command = next((words for words in QUICK if tuple(arguments[: len(words)]) == words), None)
    if command is None:
        return None
    from importlib import import_module

    from bob.console import Format

    given = {"--cluster": os.environ.get("BOB_CLUSTER") or None, "--output": Format.TEXT.value}
    words = iter(arguments[len(command) :])
    for word in words:
        option, sign, value = word.partition("=")
        option = {"-o": "--output"}.get(option, option)
        value = value if sign else next(words, "")
        if option not in given or (sign and word.startswith("-o")) or value[:1] in ("", "-"):
            return None
        given[option] = value
    if given["--output"] not in list(Format):
        return None
    show = import_module(f"bob.commands.{QUICK[command]}").show
    return partial(show, given["--cluster"], Format(given["--output"]))


def _read_by_typer(arguments: list[str]) -> int:
    import typer

    # typer does not export the base class of its usage errors, and may vendor its own click.
    usage_error: type[Any] = typer.BadParameter.__base__ or typer.BadParameter
    try:
        code = build_app(arguments)(args=arguments, prog_name="bob", standalone_mode=False)
        return int(code or 0)
    except typer.Exit as stop:
        return int(stop.exit_code)
    except usage_error as error:
        error.show()
        return int(error.exit_code)
    except typer.Abort:
        raise KeyboardInterrupt from None


def _bug(error: Exception) -> int:
    from bob import logs

    logs.get().error("BUG", exc_info=True)
    _say(f"BUG: {type(error).__name__}: {error}", "Please report it with the log file.")
    return 1


def _unwritable(error: OSError) -> tuple[str, str]:
    """Return the message and hint for a path that cannot be written."""
    from bob import paths

    place = error.filename2 or error.filename
    full = error.errno in (errno.ENOSPC, errno.EDQUOT)
    other = "choose another directory: BOB_STATE for Bob's state, BOB_CACHE for downloads"
    cure = f"Free some disk space, or {other}."
    if not full:
        cure = f"{other[0].upper()}{other[1:]}."
        whole = [base for base in paths.own_folders() if str(place).startswith(str(base))]
        if os.getuid() and whole:
            cure += f" If sudo bob created it: sudo chown -R {os.getuid()} {whole[0]}"
    return f"cannot use {place or 'the disk'}: {error.strerror}", cure


def _say(message: str, cure: str) -> None:
    from rich.markup import escape

    from bob import console, logs

    console.err.print(f"[bold red]error:[/] {escape(message)}")
    if cure:
        console.err.print(f"  [bold]hint:[/] {escape(cure)}")
    if file := logs.file():
        console.err.print(f"  [dim]log:[/] {file}")


def _terminate_like_interrupt() -> None:
    """Make SIGTERM and SIGHUP raise `KeyboardInterrupt`, so that cleanup code runs."""
    import signal

    def interrupt(_: int, __: FrameType | None) -> None:
        raise KeyboardInterrupt

    signal.signal(signal.SIGTERM, interrupt)
    signal.signal(signal.SIGHUP, interrupt)


if __name__ == "__main__":
    main()

"""The client of `file_server`, which serves the files of an open backup on this server.

    python -m bob.backups.browsing list|get|close SUBJECT BACKUP DEVICE PATH

`get` prints "d" and a tar archive, or "f" and the file. `list` prints JSON, with null if the backup
is not open.
"""

from __future__ import annotations

import json
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, BinaryIO

from bob.errors import BobError, Temporary, UsageError

SOCKETS = Path("/run/bob-files")
FRAME = struct.Struct("!I")  # the length of the data that follows; 0 ends a download
SECONDS = 300.0


class NotOpen(UsageError):
    """The backup is not open on this server."""


def socket_of(subject: str) -> Path:
    """Return the socket path of a VM's open backup."""
    return SOCKETS / Path(subject).name


def ask(
    verb: str, subject: str, backup: str, device: str = "", path: str = "/"
) -> tuple[dict[str, Any], Iterator[bytes]]:
    """Send a request; return the response and any download data. Raises `UsageError`."""
    request = {"verb": verb, "backup": backup, "device": device, "path": path}
    with ExitStack() as stack, socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(SECONDS)
        try:
            connection.connect(str(socket_of(subject)))
            connection.sendall(json.dumps(request).encode() + b"\n")
            source = stack.enter_context(connection.makefile("rb"))
            answer = json.loads(source.readline() or b"null")
        except TimeoutError:
            raise Temporary("the backup is busy with another download") from None
        except OSError:
            answer = None
        if answer is None:
            raise NotOpen("this backup is not open", cure="Open it again.")
        if "error" in answer:
            raise UsageError(answer["error"])
        if verb != "get":
            return answer, iter(())
        stack.pop_all()
        return answer, _frames(source)


def _frames(source: BinaryIO) -> Iterator[bytes]:
    with source:
        while len(head := source.read(FRAME.size)) == FRAME.size:
            if not (size := FRAME.unpack(head)[0]):
                return
            yield source.read(size)
    raise Temporary("the download broke off")


def main(verb: str, *request: str) -> None:
    """Send one request and write the result to stdout."""
    try:
        answer, data = ask(verb, *request)
        if verb == "get":
            sys.stdout.buffer.write(b"d\n" if answer["directory"] else b"f\n")
            sys.stdout.buffer.writelines(data)
        else:
            sys.stdout.write(json.dumps(answer))
    except NotOpen as error:
        sys.exit(str(error)) if verb == "get" else sys.stdout.write("null")
    except BobError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(*sys.argv[1:])

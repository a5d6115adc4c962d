"""Reads, validates and combines cloud-init user data, as saved by editors on any OS."""

from __future__ import annotations

from email import message_from_bytes
from email.encoders import encode_base64
from email.message import Message
from email.mime.multipart import MIMEMultipart
from pathlib import Path

import yaml

from bob.errors import UsageError
from inventory.document import NotText, decode

LARGEST = 49149  # bytes; Nova takes 65,535 characters of base64
CONFIG, MIME = b"#cloud-config", (b"Content-Type:", b"MIME-Version:")
KINDS = (CONFIG, b"#!", b"#include", b"#cloud-boothook", b"## ", b"#ps1", *MIME)
BOMS = (b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff")


def read(file: Path | None) -> bytes:
    """Read user data. Raises `UsageError` if cloud-init would ignore it or Nova reject it."""
    if file is None:
        return b""
    try:
        with file.expanduser().open("rb") as opened:
            content = opened.read(LARGEST + 1)
        if len(content) > LARGEST:
            raise UsageError(
                f"{file} is larger than the limit for user data, {LARGEST} bytes",
                cure="Let the script download the rest.",
            )
        if content.startswith((*BOMS, CONFIG)):
            content = decode(content).encode()
    except OSError as error:
        raise UsageError(
            f"cannot read {file}: {error.strerror}", cure="Give the path of a file."
        ) from error
    except NotText as error:
        raise UsageError(f"{file}:{error.line}: {error}", cure="Correct that line.") from error
    return checked(content, str(file))


def checked(content: bytes, file: str) -> bytes:
    """Validate and normalize user data. `file` is the name to use in a `UsageError`."""
    first = content.lstrip().partition(b"\n")[0]
    if not first.startswith(KINDS):
        raise UsageError(
            f"{file} is not cloud-init user data",
            cure="Its first line must be #cloud-config or a shebang, like #!/bin/sh",
        )
    if first.strip() == CONFIG:
        _check_yaml(content, file)
    from_windows = first.startswith(b"#!") and first.endswith(b"\r")
    return (content.replace(b"\r\n", b"\n") if from_windows else content).lstrip()


def _check_yaml(content: bytes, file: str) -> None:
    cure = "Write YAML like `packages: [nginx]`, indented with spaces."
    try:
        document = yaml.compose(content, yaml.SafeLoader)
    except (yaml.YAMLError, RecursionError) as error:
        mark, problem = getattr(error, "problem_mark", None), getattr(error, "problem", error)
        raise UsageError(f"{file}:{mark.line + 1 if mark else 1}: {problem}", cure=cure) from error
    if document and not isinstance(document, yaml.MappingNode):
        line = document.start_mark.line + 1
        raise UsageError(f"{file}:{line}: cloud-config has to be a mapping", cure=cure)


def combined(*parts: bytes) -> bytes:
    """Combine parts into one MIME document. cloud-init detects each type from its first line."""
    whole = MIMEMultipart()
    for content in filter(None, parts):
        if content.startswith(MIME):
            whole.attach(message_from_bytes(content))
            continue
        part = Message()
        kind = "cloud-boothook" if content.startswith(b"#cloud-boothook") else "plain"
        part["Content-Type"] = f'text/{kind}; charset="utf-8"'
        part.set_payload(content)
        encode_base64(part)  # cloud-init garbles 8bit parts
        whole.attach(part)
    return whole.as_bytes()


def with_key(user_data: bytes, public: str) -> bytes:
    """Extend the user data to authorize an SSH key, in addition to any that it lists."""
    config = {"merge_how": "list(append)+dict(no_replace,recurse_list)"}
    text = yaml.safe_dump({**config, "ssh_authorized_keys": [public]})
    return combined(user_data, CONFIG + b"\n" + text.encode())

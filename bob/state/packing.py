"""Keep large JSON documents well below Consul's limit of 512 KB per value.

A small document is stored as indented JSON. In a large one, the bulk is compressed into a string,
which an older Bob rejects rather than mistaking it for an empty list.
"""

from __future__ import annotations

import base64
import json
import zlib
from typing import Any

LARGE = 128 * 1024  # bytes


def compact(document: Any) -> str:
    """Serialize as JSON without whitespace."""
    return json.dumps(document, separators=(",", ":"))


def pack(bulk: Any) -> str:
    """Compress JSON values into text."""
    return base64.b85encode(zlib.compress(compact(bulk).encode())).decode()


def unpack(value: Any) -> Any:
    """Reverse `pack`, returning a non-string value unchanged. Raises `ValueError`."""
    if not isinstance(value, str):
        return value
    try:
        return json.loads(zlib.decompress(base64.b85decode(value)))
    except zlib.error as error:
        raise ValueError(f"damaged compressed data: {error}") from None

"""Parses SSH public keys in OpenSSH, RFC 4716 and PuTTY formats."""

from __future__ import annotations

import base64
import re

# How many fields follow the name of each type of key (RFC 4253, 5656, 8709; OpenSSH's U2F).
FIELDS = {"ssh-ed25519": 1, "ssh-rsa": 2, "ssh-dss": 4, "ecdsa-": 2, "sk-ssh-": 2, "sk-ecdsa-": 3}
OPENSSH = re.compile(r"(?:^|\s)(?:ssh|ecdsa|sk)-\S+\s+(?=AAAA)")
RFC4716 = re.compile(r"BEGIN SSH2 PUBLIC KEY ----(.*?)(?:---- END|$)", re.DOTALL)
PUTTY = re.compile(r"Public-Lines: \d+(.*?)(?:Private-Lines|$)", re.DOTALL)


def parse(text: str) -> str:
    """Convert a key to an authorized_keys line.

    Raises `ValueError` with a message that reads as a sentence after the file name.
    """
    if found := RFC4716.search(text) or PUTTY.search(text):
        lines = found[1].replace("\\\n", "").splitlines()
        comment = re.findall(r'(?m)^Comment: "?([^"\n]*)', text)
        words = [*(line.strip() for line in lines if ":" not in line), *comment]
    else:
        _, *keys = OPENSSH.split(re.sub(r"(?m)^#.*", "", text))
        if len(keys) != 1:
            raise ValueError(f"holds {len(keys)} keys" if keys else "is not a public key")
        words = keys[0].split()
    for count in range(1, len(words) + 1):  # mail wraps long lines
        if kind := _type_of(body := "".join(words[:count])):
            comment = [each for each in words[count:] if each.isascii() and each.isprintable()]
            return " ".join([kind, body, *comment])
    raise ValueError("is damaged: the key in it is incomplete")


def _type_of(body: str) -> str:
    """Return the type of a base64-encoded key, or "" unless it is complete."""
    try:
        rest, fields = base64.b64decode(body, validate=True), []
    except ValueError:
        return ""
    while len(rest) >= (end := 4 + int.from_bytes(rest[:4])):
        fields.append(rest[4:end])
        rest = rest[end:]
    kind = fields[0].decode("ascii", errors="replace") if fields and not rest else ""
    whole = any(kind.startswith(name) and len(fields) == 1 + n for name, n in FIELDS.items())
    return kind if whole and re.fullmatch(r"[\w@.-]+", kind) else ""

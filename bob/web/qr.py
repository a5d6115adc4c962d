"""The QR code with which an authenticator app enrolls."""

from __future__ import annotations

from bob.identity import totp

BORDER = 4


def drawing(secret: str, user: str, cluster: str) -> dict[str, str]:
    """Return the `box` and the `path` of an SVG image, which the page's policy allows inline."""
    import segno

    rows = segno.make_qr(totp.uri(secret, user, cluster)).matrix
    dots = (f"M{x} {y}h1v1h-1z" for y, row in enumerate(rows) for x, dark in enumerate(row) if dark)
    size = len(rows) + 2 * BORDER
    return {"box": f"-{BORDER} -{BORDER} {size} {size}", "path": "".join(dots)}

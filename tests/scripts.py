"""Sidecars as their jobs ship them."""

from pathlib import Path

from bob.services.catalogue.scripts import script


def install(module: str, file: Path) -> str:
    """Write the script of a module; its path."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(script(module))
    return str(file)

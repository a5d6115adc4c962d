"""Packages Bob for the hosts: its code and the libraries it needs there, in one directory.

Usage:
    own = ensure("3.11", "x86_64")  # cached: hashes Bob's files, reads one small file
    own.digest, own.packed          # the inputs of `bob.provision.install.Tree`

A host needs only its own `python3`: the directory holds compiled extensions for exactly that Python
version and CPU architecture, and the modules' bytecode. `<directory>/bob-agent` starts bob-agent,
or another of Bob's daemons if its first arguments are `--part PACKAGE`.
"""

from __future__ import annotations

from bob.toolchain.bundle.archive import Bundle, compile_script, ensure

__all__ = ["Bundle", "compile_script", "ensure"]

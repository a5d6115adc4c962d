"""Builds images on a cluster host and pushes them to the cluster's registry.

Usage: `bob-agent --part bob.images [--release=NAME] [--fresh] IMAGE…`

The robot runs this as a Nomad job and reads its output. Completed work is not repeated.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys

from bob import logs
from bob.errors import BobError
from bob.images import building, pushing
from bob.images.recipes import Recipes
from bob.images.registry import Registry, trust_of_host
from bob.machine import apt
from bob.provision.agents import REGISTRY, REGISTRY_HOST, REGISTRY_PUSH_PORT


def main(words: list[str]) -> int:
    """Build and push the named images, and return the exit code."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--release")
    parser.add_argument("--fresh", action="store_true")
    parser.add_argument("names", nargs="*")
    asked = parser.parse_args(words)
    names = asked.names
    logs.start_daemon()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:/usr/sbin:/usr/bin:/sbin:/bin"
    try:
        recipes = Recipes(release=asked.release)
        apt.have({"debootstrap": "debootstrap"}, say)
        building.build(recipes, names, fresh=asked.fresh, say=say)
        url = f"https://{REGISTRY_HOST}:{REGISTRY_PUSH_PORT}"
        registry = Registry(url, REGISTRY, trust_of_host())
        for pushed in pushing.push(recipes, names, registry, say):
            say(f"{pushed.image.name}: in the registry")
    except BobError as error:
        say(f"{error}. {error.cure}".strip())
        return error.exit_code
    return 0


def say(line: str) -> None:
    """Write a progress or error message to stderr as a single line."""
    sys.stderr.write(f"{' '.join(line.split())}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

"""The daemon's entry point. Exits with 0 after a requested stop, else see `bob.errors`."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from bob import logs
from bob.errors import BobError
from healthcheck.config import HealthConfig
from healthcheck.daemon import Daemon

CONFIG = Path("/etc/bob/healthcheck/healthcheck.json")
RUN_DIR = Path("/run/bob/healthcheck")


def main(argv: list[str] | None = None) -> int:
    """Run the daemon until a signal stops it, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="healthcheck", description="Monitors the health of the node and the cluster."
    )
    parser.add_argument("--config", type=Path, default=CONFIG, help="configuration file")
    parser.add_argument("--run-dir", type=Path, default=RUN_DIR, help="runtime directory")
    options = parser.parse_args(argv)
    logs.start_daemon()
    try:
        return Daemon(HealthConfig.load(options.config), options.run_dir).run()
    except BobError as error:
        sys.stderr.write(f"healthcheck: {error}\n{error.cure}\n".rstrip() + "\n")
        return error.exit_code


if __name__ == "__main__":
    sys.exit(main())

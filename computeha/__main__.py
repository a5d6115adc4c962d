"""The daemon's entry point. Exits with 0 on a requested stop, else a code from `bob.errors`."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from bob import logs
from bob.errors import BobError
from computeha.config import HaConfig
from computeha.daemon import Daemon

CONFIG = Path("/etc/bob/computeha/computeha.json")
RUN_DIR = Path("/run/bob/computeha")
DATA_DIR = Path("/var/lib/bob/computeha")


def main(argv: list[str] | None = None) -> int:
    """Run the daemon until a signal stops it."""
    parser = argparse.ArgumentParser(
        prog="computeha", description="Fences failed hosts and evacuates their VMs."
    )
    parser.add_argument("--config", type=Path, default=CONFIG, help="configuration file")
    parser.add_argument("--run-dir", type=Path, default=RUN_DIR, help="runtime directory")
    parser.add_argument("--data-dir", type=Path, default=DATA_DIR, help="state directory")
    options = parser.parse_args(argv)
    logs.start_daemon()
    try:
        config = HaConfig.load(options.config)
        return Daemon(config, options.run_dir, options.data_dir).run()
    except BobError as error:
        sys.stderr.write(f"computeha: {error}\n{error.cure}\n".rstrip() + "\n")
        return error.exit_code


if __name__ == "__main__":
    sys.exit(main())

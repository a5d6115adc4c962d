"""The agent's entry point. Exits with 0 after a requested stop, else see `bob.errors`."""

from __future__ import annotations

import argparse
import os
import sys
import time
from pathlib import Path

from bob import logs
from bob.agent.daemon import Daemon
from bob.errors import BobError
from bob.provision.agent_config import CONFIG_FILE, AgentConfig
from bob.provision.agents import BOB_DATA_DIR, BOB_RUN_DIR

YOUNG_SECONDS = 10.0
REST_SECONDS = 2.0


def main(argv: list[str] | None = None) -> int:
    """Run the agent until a signal or a task stops it, and return the exit code.

    systemd restarts a failed agent immediately, so an early failure sleeps before exiting.
    Otherwise a crash loop would use up a core.
    """
    began = time.monotonic()
    code = _run(argv)
    if code and time.monotonic() - began < YOUNG_SECONDS:
        time.sleep(REST_SECONDS)
    return code


def _run(argv: list[str] | None) -> int:
    parser = argparse.ArgumentParser(prog="bob-agent", description="Bob's node agent.")
    parser.add_argument("--config", type=Path, default=Path(CONFIG_FILE), help="configuration file")
    parser.add_argument("--run-dir", type=Path, default=Path(BOB_RUN_DIR), help="runtime directory")
    parser.add_argument("--data-dir", type=Path, default=Path(BOB_DATA_DIR), help="state directory")
    options = parser.parse_args(argv)
    logs.start_daemon()
    # The daemon has no home directory for Bob's cache.
    os.environ.setdefault("BOB_CACHE", str(options.data_dir / "cache"))
    try:
        config = AgentConfig.load(options.config)
        return Daemon(config, options.run_dir, options.data_dir).run()
    except BobError as error:
        sys.stderr.write(f"bob-agent: {error}\n{error.cure}\n".rstrip() + "\n")
        return error.exit_code


if __name__ == "__main__":
    sys.exit(main())

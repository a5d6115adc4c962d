"""Child processes, always with a timeout."""

from __future__ import annotations

import subprocess

COMMAND_SECONDS = 90.0


def run(*argv: str, check: bool = True, seconds: float = COMMAND_SECONDS) -> str:
    """Run a command and return its output. Raises `OSError` if it fails or times out."""
    try:
        done = subprocess.run(argv, capture_output=True, text=True, timeout=seconds, check=False)
    except subprocess.TimeoutExpired:
        raise TimeoutError(f"{' '.join(argv)}: timed out after {seconds:g} s") from None
    if check and done.returncode:
        reason = done.stderr.strip() or f"exit status {done.returncode}"
        raise OSError(f"{' '.join(argv)}: {reason}")
    return done.stdout.strip()


def terminate(process: subprocess.Popen[bytes], seconds: float) -> None:
    """Send SIGTERM, and SIGKILL after `seconds`."""
    process.terminate()
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()

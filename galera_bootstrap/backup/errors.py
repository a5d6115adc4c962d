"""The error of the backup program."""


class Failed(Exception):
    """A command failed; the message says why."""

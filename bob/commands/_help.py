"""The layout of `bob --help`: commands grouped by subject, and flags without a type."""

from __future__ import annotations

from typing import Any

from typer.core import TyperGroup, TyperOption

SUBJECTS = {
    "Cluster": (
        "init",
        "status",
        "doctor",
        "verify",
        "what-if",
        "plan",
        "apply",
        "inventory",
        "bundle",
        "upgrade",
        "reset",
    ),
    "Nodes": ("add-node", "remove-node", "maintain", "promote", "demote", "rehearse", "on"),
    "Updates and power": ("update", "shutdown", "startup"),
    "Services": ("deploy", "undeploy", "scale", "service", "config", "images"),
    "Virtual machines": ("launch", "vm", "env", "k8s", "ha", "balance", "host-group"),
    "Other machines": ("metal", "vmware"),
    "Networks": ("network", "lb", "firewall", "vpn"),
    "People": ("project", "user", "role", "department", "directory", "token"),
    "Approvals and bills": ("approval", "request", "usage", "budget", "audit"),
    "Monitoring": ("alert", "top", "metrics", "logs", "report", "monitoring"),
    "Storage and database": ("storage", "disk", "bucket", "share", "db"),
    "Backup and recovery": ("backups", "backup", "restore", "recover-quorum"),
    "Access and security": ("ui", "shellenv", "certificate", "rotate", "tunnel"),
    "Operations": ("op", "pause", "resume"),
    "Development": ("sandbox", "toolchain"),
}
SUBJECT_OF = {name: subject for subject, names in SUBJECTS.items() for name in names}


class BySubject(TyperGroup):
    """The top-level commands, in the order and the panels of `SUBJECTS`."""

    def list_commands(self, ctx: Any) -> list[str]:
        return sorted(super().list_commands(ctx), key=list(SUBJECT_OF).index)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        command: Any = super().get_command(ctx, cmd_name)
        if command is not None:
            command.rich_help_panel = SUBJECT_OF[cmd_name]
        return command


def _hide_flag_types() -> None:
    """Hide the `<bool>` that newer Typer prints after every flag, with no setting to disable it."""
    if shown := getattr(TyperOption, "display_type_rich", None):
        TyperOption.display_type_rich = (  # type: ignore[method-assign]
            lambda self, ctx: None if self.is_flag else shown(self, ctx)
        )


_hide_flag_types()

"""All actions, by their names in the API."""

from __future__ import annotations

from collections.abc import Mapping

from bob.actions import backups, cluster, people, vms
from bob.actions.model import Action

ACTIONS: Mapping[str, type[Action]] = {
    "launch": vms.Launch,
    "vm-start": vms.Start,
    "vm-stop": vms.Stop,
    "vm-restart": vms.Restart,
    "vm-resize": vms.Resize,
    "vm-move": vms.Move,
    "vm-snapshot": vms.Snapshot,
    "vm-rollback": vms.Rollback,
    "vm-delete-snapshot": vms.DeleteSnapshot,
    "vm-clone": vms.Clone,
    "vm-add-disk": vms.AddDisk,
    "vm-password": vms.Password,
    "vm-delete": vms.Delete,
    "maintain": cluster.Maintain,
    "end-maintenance": cluster.EndMaintenance,
    "check-updates": cluster.CheckUpdates,
    "update": cluster.Update,
    "balance": cluster.Balance,
    "replace-disk": cluster.ReplaceDisk,
    "scale": cluster.Scale,
    "restart-service": cluster.RestartService,
    "silence": cluster.Silence,
    "end-silence": cluster.EndSilence,
    "control-operation": cluster.ControlOperation,
    "back-up": backups.BackUp,
    "verify-backups": backups.Verify,
    "drill": backups.Drill,
    "restore": backups.Restore,
    "open-backup": backups.Open,
    "set-quota": people.SetQuota,
    "request-quota": people.RequestQuota,
    "grant-quota": people.GrantQuota,
    "refuse-quota": people.RefuseQuota,
    "set-prices": people.SetPrices,
}

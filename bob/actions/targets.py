"""Actions on backup targets, their schedules, and alert targets."""

from __future__ import annotations

import time
from functools import partial
from typing import Any, Literal

from pydantic import Field, SecretStr

from bob.actions.backups import OnTarget
from bob.actions.model import Action, Key, Outcome, Plan, Scene, Text, command
from bob.actions.vms import handle
from bob.alerts import targets as alert_targets
from bob.backups import records, requests, schedule
from bob.backups.target import Target, check_name, checked_url, new_key
from bob.errors import UsageError
from bob.keys import ALERT_REQUESTS, BACKUP_TARGETS
from bob.operations.kind import kind_of, refuse_held
from bob.operations.record import ConsulStore, new_id
from bob.state.cluster_records import ClusterRecords
from bob.state.routines import DAY, HOUR, WEEK

PERIODS = {"hourly": HOUR, "daily": DAY, "weekly": WEEK}


class AddBackupTarget(Action):
    label = "Add a backup target"

    name: Text = Field(title="Name", examples=["nas"])
    url: Text = Field(title="URL or directory", examples=["sftp://USER@HOST/DIRECTORY"])
    access_key: Text = Field("", title="S3 access key")
    secret: SecretStr = Field(SecretStr(""), title="S3 secret key or REST password", max_length=255)
    region: Text = Field("", title="S3 region")
    sftp_key: str = Field("", title="SFTP private key", max_length=16384, repr=False)
    ca: str = Field("", title="CA of the S3 or REST server", max_length=32768)
    recovery_key: str = Field(
        title="Recovery key: store it outside this cloud",
        pattern=r"^[ -~]+$",
        min_length=20,
        max_length=1000,
        repr=False,
    )
    stored: bool = Field(False, title="I have stored the recovery key")

    @classmethod
    def defaults(cls) -> dict[str, str]:
        return {"recovery_key": new_key()}

    def _target(self) -> Target:
        found = Target(
            url=checked_url(self.url),
            key=self.recovery_key.strip(),
            ssh_key="".join(f"{each}\n" for each in self.sftp_key.strip().splitlines()),
            secret_key=self.secret.get_secret_value(),
            **self.model_dump(include={"access_key", "region", "ca"}),
        )
        for scheme, given, what in (
            ("sftp", "PRIVATE KEY" in found.ssh_key, "a private key without a passphrase"),
            ("rest", found.secret_key, "a password"),
            ("s3", found.access_key and found.secret_key, "an access key and a secret key"),
        ):
            if found.scheme.startswith(scheme) and not given:
                raise UsageError(f"{scheme.upper()} needs {what}")
        return found

    def plan(self, scene: Scene) -> Plan:
        check_name(self.name)
        request = requests.add_target(self.name, (target := self._target()).url)
        if not self.stored:
            cure = "It is shown only now, and without it no backup survives this cluster."
            raise UsageError("confirm that you have stored the recovery key", cure=cure)

        def store() -> None:
            """Store the login, unless that would replace the key of a target being added."""
            scopes = kind_of(request.kind).scopes(request, scene.view())
            refuse_held(ConsulStore(scene.consul), scopes)
            scene.consul.kv.put(BACKUP_TARGETS + self.name, target.model_dump_json())

        files = {"sftp_key": target.ssh_key and "KEY", "ca": self.ca and "CA.pem"}
        line = command("backups", "target", "add", self.name, target.url, **files)
        return Plan(f"Add the backup target {self.name}", line, request, store)


class RemoveBackupTarget(Action):
    label, destructive = "Remove the target", True

    target: Key

    def plan(self, scene: Scene) -> Plan:
        return Plan(
            f"Remove the backup target {self.target}",
            command("backups", "target", "rm", self.target),
            requests.remove_target(records.chosen(scene.consul, self.target)),
            warning="Its backups stay there, and open only with the recovery key.",
        )


class Schedule(OnTarget):
    label = "Schedule"

    every: Literal["daily", "hourly", "weekly", "off", "default"] = Field(
        "daily", title="How often"
    )
    at: Text = Field("", title="At", examples=["sun 23:30"])
    keep: Text = Field("", title="Keep", examples=["7d,4w,12m"])
    time_zone: Text = Field("", title="Time zone", examples=["Europe/Berlin"])
    vm: Key | None = Field(None, description="A VM's id. Default: the whole target.")

    def plan(self, scene: Scene) -> Plan:
        target = records.chosen(scene.consul, self.target)
        vm = scene.user.vm(scene.vms(), self.vm) if self.vm else None
        change = schedule.Change(
            PERIODS.get(self.every, 0), self.keep, self.at, zone=self.time_zone
        )
        if self.every == "default" and not vm:
            raise UsageError("only a VM can follow the default", cure="Choose how often.")

        def fields(old: records.Status) -> dict[str, Any]:
            if vm is None:
                return schedule.changed(old, change, time.time())
            own = None if self.every == "default" else change
            return {"policies": schedule.with_policy(old, vm.id, f"vm {vm.name}", own, time.time())}

        fields(records.read_all(scene.consul)[target])
        options = self.model_dump(exclude={"every"}) | {
            "target": target,
            "vm": vm and handle(scene, vm),
        }
        return Plan(
            f"Schedule the backups {f'of {vm.name} ' if vm else ''}to {target}",
            command("backups", "schedule", self.every, **options),
            first=partial(
                records.Status.change, ClusterRecords(scene.consul), records.scope(target), fields
            ),
            warning="Backups beyond what is kept will be deleted." * bool(self.keep),
        )


class AddAlertTarget(Action):
    label = "Add an alert target"

    url: SecretStr = Field(
        title="Mail, chat or webhook URL",
        max_length=4096,
        examples=["mailtos://USER:PASSWORD@SERVER?to=…"],
    )
    name: Text = Field("", title="Name", examples=["its kind"])

    def plan(self, scene: Scene) -> Plan:
        service = alert_targets.service_of(url := self.url.get_secret_value().strip())
        add = partial(alert_targets.add, scene.consul, url, service, self.name)
        line = command("alert", "add-target", "URL", name=self.name)
        return Plan(f"Add the alert target {self.name or service}", line, first=add)


class RemoveAlertTarget(Action):
    label, destructive = "Remove the target", True

    name: Key

    def plan(self, scene: Scene) -> Plan:
        remove = partial(alert_targets.remove, scene.consul, self.name)
        line = command("alert", "remove-target", self.name)
        return Plan(f"Remove the alert target {self.name}", line, first=remove)


class TestAlerts(Action):
    label = "Send a test"

    def plan(self, scene: Scene) -> Plan:
        if not alert_targets.deliveries(scene.consul):
            raise UsageError("there is no alert target", cure="Add one first.")

        def send() -> Outcome:
            scene.consul.kv.put(f"{ALERT_REQUESTS}test/{new_id()}", "")
            return Outcome(["It is queued. A target that does not accept it shows as failed."])

        return Plan("Send a test alert", command("alert", "test"), first=send)

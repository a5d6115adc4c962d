"""Actions on a project's buckets and shares."""

from __future__ import annotations

from dataclasses import replace

from pydantic import Field

from bob.actions.model import Line, Outcome, Plan, Scene, Text
from bob.actions.on_project import InProject, OnProject
from bob.actions.own_account import in_person
from bob.actions.users import Role
from bob.approvals.rules import RequestKind
from bob.errors import UsageError
from bob.identity import grants
from bob.project_services import storage_quotas
from bob.project_services.s3 import buckets
from bob.project_services.shares import shares
from bob.project_services.tenant import Tenant, check_name
from bob.vms.values import parse_disk


class AddBucket(OnProject):
    label, words, subject, spends = "Add a bucket", "bucket add", "buckets", True

    name: Line = Field(title="Name", examples=["photos"])

    def check_input(self) -> None:
        buckets.check_name(self.name)

    def run(self, tenant: Tenant) -> None:
        buckets.add(tenant, self.name)


class RemoveBucket(OnProject):
    label, words, subject, destructive = "Delete the bucket", "bucket rm", "buckets", True

    name: Line

    def run(self, tenant: Tenant) -> None:
        buckets.remove(tenant, self.name)


class Keys(InProject):
    label, words, subject, positional = "Show my S3 keys", "bucket keys", "buckets", ()

    renew: bool = Field(False, title="Replace them with new ones")

    def plan(self, scene: Scene) -> Plan:
        """Plan it without the worker, whose output is stored."""
        plan, user = super().plan(scene), in_person(scene.user).id

        def show() -> Outcome:
            if plan.project not in grants.projects_of(api := scene.api(), user):
                raise UsageError("S3 keys need a role in the project", cure="See: bob role add")
            found = buckets.keys(Tenant(api, plan.project), user, renew=self.renew)
            return Outcome(secrets={"s3.env": buckets.exports(found)})

        return replace(plan, first=show)


class AddShare(OnProject):
    label, words, subject = "Add a share", "share add", "shares"
    needs, spends = (RequestKind.DISK,), True

    name: Line = Field(title="Name", examples=["data"])
    size: Text = Field("", title="Size", examples=["100GB"])
    source: Line = Field("", title="Copy of", examples=["data@monday"])
    on: Line = Field("", title="Network", examples=["the project's own"])

    def check_input(self) -> None:
        check_name(self.name)
        if self.source and "@" not in self.source:
            raise UsageError(f"{self.source!r} is not a snapshot", cure="Write SHARE@SNAPSHOT.")
        if not (parse_disk(self.size or None, "--size") or self.source):
            raise UsageError("a share needs a size", cure="Like: --size 100GB")

    def run(self, tenant: Tenant) -> None:
        shares.add(tenant, self.name, parse_disk(self.size or None), self.on, self.source)


class GrowShare(OnProject):
    label, words, subject, positional = "Grow the share", "share grow", "shares", ("name", "size")
    needs, spends = (RequestKind.DISK,), True

    name: Line
    size: Text = Field(title="New size", examples=["200GB"])

    def check_input(self) -> None:
        parse_disk(self.size, "SIZE")

    def run(self, tenant: Tenant) -> None:
        shares.grow(tenant, self.name, parse_disk(self.size))


class SnapshotShare(OnProject):
    label, words, subject, spends = "Take a snapshot", "share snapshot", "shares", True
    positional = "name", "snapshot"

    name: Line
    snapshot: Line = Field(title="Name", examples=["monday"])

    def check_input(self) -> None:
        check_name(self.snapshot)

    def run(self, tenant: Tenant) -> None:
        shares.snapshot(tenant, self.name, self.snapshot)


class RemoveShare(OnProject):
    label, words, subject, destructive = "Delete", "share rm", "shares", True
    warning = "Its files, and a share's snapshots, are lost: backups do not hold them."

    name: Line

    def run(self, tenant: Tenant) -> None:
        shares.remove(tenant, self.name)


class SetQuota(InProject):
    label, words, positional = "Set a storage quota", "storage quota", ("of", "size")
    roles = (Role.ADMIN,)

    of: Text
    size: Text = Field(title="Size", examples=["500GB, 0 or none"])

    def plan(self, scene: Scene) -> Plan:
        plan, special = super().plan(scene), {"none": -1, "0": 0}
        limit = special[self.size] if self.size in special else parse_disk(self.size, "SIZE")

        def change() -> None:
            storage_quotas.change(Tenant(scene.api(), plan.project), scene.consul, self.of, limit)

        return replace(plan, first=change)

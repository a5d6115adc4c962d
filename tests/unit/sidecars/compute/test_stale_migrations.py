from unittest.mock import Mock

import pytest

from sidecars.compute import stale_migrations


def check(stored_state):
    class Manager:
        def check_can_live_migrate_source(self, ctxt, instance, dest_check_data):
            return dest_check_data

    stale_migrations.refuse_stale_checks(Manager, lambda reason: LookupError(reason))
    instance = Mock(task_state="migrating")
    instance.get_by_uuid.return_value.task_state = stored_state
    return Manager().check_can_live_migrate_source(None, instance=instance, dest_check_data="data")


def test_a_current_request_is_checked_by_nova():
    assert check("migrating") == "data"


@pytest.mark.parametrize("state", [None, "rebooting_hard"])
def test_a_request_whose_task_state_was_cleared_is_refused(state):
    with pytest.raises(LookupError, match="restarted"):
        check(state)


def start(host, task_state, status="accepted"):
    """Return what the manager on n1 does, given the stored VM and migration."""
    done = []

    class Manager:
        host = "n1"

        def live_migration(self, context, dest, instance, migration):
            done.append(f"migrate to {dest}")

        def _set_migration_status(self, migration, status):
            done.append(status)

        def _revert_allocation(self, context, instance, migration):
            done.append("revert")

        def _delete_allocation_after_move(self, context, instance, migration):
            done.append("release")

    stale_migrations.cancel_stale_starts(Manager)
    instance, migration = Mock(host="n1", task_state="migrating"), Mock(status="accepted")
    instance.get_by_uuid.return_value = Mock(host=host, task_state=task_state)
    migration.get_by_id.return_value.status = status
    Manager().live_migration(None, dest="n2", instance=instance, migration=migration)
    return done


def test_a_current_migration_starts():
    assert start("n1", "migrating") == ["migrate to n2"]


@pytest.mark.parametrize("state", [None, "rebooting_hard"])
def test_a_stale_migration_returns_the_allocation_to_the_vm(state):
    assert start("n1", state) == ["error", "revert"]


@pytest.mark.parametrize("state", [None, "migrating"])
def test_the_stale_migration_of_an_evacuated_vm_frees_the_source(state):
    assert start("n3", state) == ["error", "release"]


def test_a_repeated_request_keeps_the_result_of_its_migration():
    assert start("n2", None, status="completed") == ["release"]

from unittest.mock import Mock

import pytest

from sidecars.compute import stale_migrations


def check(stored_state):
    class Manager:
        def check_can_live_migrate_source(self, ctxt, instance, dest_check_data):
            return dest_check_data

    stale_migrations.refuse_stale_requests(Manager, lambda reason: LookupError(reason))
    instance = Mock(task_state="migrating")
    instance.get_by_uuid.return_value.task_state = stored_state
    return Manager().check_can_live_migrate_source(None, instance=instance, dest_check_data="data")


def test_a_current_request_is_checked_by_nova():
    assert check("migrating") == "data"


@pytest.mark.parametrize("state", [None, "rebooting_hard"])
def test_a_request_whose_task_state_was_cleared_is_refused(state):
    with pytest.raises(LookupError, match="restarted"):
        check(state)

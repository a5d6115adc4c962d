import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from sidecars.compute import ports


@pytest.mark.parametrize(
    ("status", "host", "delivered"),
    [
        ("ACTIVE", "n1", True),
        ("DOWN", "n1", False),
        ("BUILD", "n1", False),
        ("ACTIVE", "n2", False),
    ],
)
def test_only_a_port_that_is_active_here_ends_the_wait(status, host, delivered):
    manager, port = Mock(host="n1"), {"id": "p", "status": status, "binding:host_id": host}
    manager.network_api.list_ports.return_value = {"ports": [port]}
    ports.deliver_missed_events(manager, "admin", Mock(), dict)
    sent = manager.instance_events.pop_instance_event.return_value.send.call_args_list
    event = {"name": "network-vif-plugged", "tag": "p", "status": "completed"}
    assert [each.args[0] for each in sent] == [event] * delivered


def test_polling_survives_an_error_and_ends_with_a_failed_start(monkeypatch):
    monkeypatch.setattr(ports, "POLL_SECONDS", 0.001)
    errors, threads, polled = [OSError()], [], threading.Event()

    class Driver:
        virtapi = Mock()

        def _create_guest_with_network(self, *_, **__):
            assert polled.wait(60)
            raise TimeoutError

    def poll(*_):
        if errors:
            raise errors.pop()
        polled.set()

    def spawn(work):
        threads.append(threading.Thread(target=work, daemon=True))
        threads[0].start()

    ports.poll_during_start(Driver, spawn, poll)
    with pytest.raises(TimeoutError):
        Driver()._create_guest_with_network("context", "xml", "vm", "vifs", power_on=True)
    threads[0].join(60)
    assert not threads[0].is_alive()


@pytest.mark.parametrize("method", ["_power_on", "_reboot_instance"])
@pytest.mark.parametrize(
    ("elsewhere", "host", "task", "rebound"),
    [
        pytest.param(True, "n1", "starting", True, id="after a failed evacuation"),
        pytest.param(False, "n1", "starting", False, id="bound here"),
        pytest.param(True, "n2", "starting", False, id="evacuated meanwhile"),
        pytest.param(True, "n1", "rebuilding", False, id="being evacuated"),
    ],
)
def test_only_a_vms_own_host_takes_its_ports(method, elsewhere, host, task, rebound):
    class Manager:
        host, network_api = "n1", Mock()
        _require_nw_info_update = Mock(return_value=elsewhere)

        def _power_on(self, *_):
            return self.network_api.setup_instance_network_on_host.called

        _reboot_instance = _power_on

    instance = Mock(host="n1", task_state="starting")
    instance.get_by_uuid.return_value = SimpleNamespace(host=host, task_state=task)
    ports.rebind_before_start(Manager, Mock())
    assert getattr(Manager(), method)("context", instance) == rebound


@pytest.mark.parametrize(
    ("states", "deleted"),
    [
        ({"n1": "INACTIVE", "n2": "ACTIVE"}, True),
        ({"n1": "ACTIVE", "n2": "INACTIVE"}, False),
        ({"n1": "INACTIVE"}, False),
        ({"n2": "ACTIVE"}, False),
    ],
)
def test_only_this_hosts_inactive_binding_is_deleted(states, deleted):
    neutron, instance = Mock(), Mock(get_network_info=lambda: [{"id": "unreadable"}, {"id": "p"}])
    bindings = [{"host": host, "status": status} for host, status in states.items()]
    neutron.get.side_effect = [OSError(), {"bindings": bindings}]
    ports.delete_inactive_bindings(neutron, instance, "n1")
    assert [each.args for each in neutron.delete_port_binding.mock_calls] == [("p", "n1")] * deleted

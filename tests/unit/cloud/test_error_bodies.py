"""A request that bypasses the SDK's proxies still reports the service's own message."""

import json

import pytest
from keystoneauth1.exceptions import from_response
from requests import Response

from bob.cloud import room

UNEXPECTED = "Unexpected API Error. Please report this.\n<class '{}'>"
NO_NEUTRON = UNEXPECTED.format("neutronclient.common.exceptions.ServiceUnavailable")
BUSY = "Cannot 'os-migrateLive' instance 641f while it is in task_state rebuilding"


@pytest.mark.parametrize(
    ("status", "key", "said", "message"),
    [
        (500, "computeFault", NO_NEUTRON, "an OpenStack service cannot reach another one"),
        (500, "computeFault", UNEXPECTED.format("KeyError"), "Nova failed with KeyError"),
        (409, "conflictingRequest", BUSY, "Nova refuses migrateLive while the VM is rebuilding"),
        (400, "badRequest", "marker not found", "OpenStack reported: marker not found"),
        (404, "NeutronError", "no such port", "OpenStack reported: no such port"),
        (403, "error", "not authorized", "OpenStack reported: not authorized"),
    ],
)
def test_the_message_comes_from_the_body(status, key, said, message):
    response = Response()
    response.status_code, response.headers["Content-Type"] = status, "application/json"
    response._content = json.dumps({key: {"message": said}}).encode()
    assert room.explain(from_response(response, "GET", "/servers")).message == message

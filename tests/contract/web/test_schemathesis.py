"""Generated requests, valid and invalid, against the real server on a simulated fleet."""

from tests.fakes.fleet import Fleet, furnish, link, serving
from tests.fuzzing import server_errors
from tests.web import Script


def test_no_request_causes_a_500(tmp_path):
    with serving(fleet := Fleet(), tmp_path) as place:
        known = furnish(fleet, Script(*place, user="alpha", password="alpha"), 0)
        found, count = server_errors(Script(*place, code=link()), 12, dry_run=False, known=known)
    assert found == {}
    assert count > 1000

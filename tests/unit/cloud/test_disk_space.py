import pytest

from bob.cloud.disk_space import DOCKER, GB, OWN, judge


@pytest.mark.parametrize(
    ("docker", "own", "builds", "short"),
    [
        (("/", 9), ("/", 9), False, ""),
        (("/", 9), ("/", 9), True, "n1 has 9.0 of 12 GB free in /"),
        (("/docker", 100), ("/var", 3), True, "n1 has 3.0 of 5 GB free in /var"),
    ],
)
def test_each_file_system_must_hold_its_part(docker, own, builds, short):
    space = {DOCKER: (docker[0], docker[1] * GB), OWN: (own[0], own[1] * GB)}
    reasons = [each.reason.partition(": ")[2] for each in judge({"n1": space}, builds=builds)]
    assert reasons == [short] * bool(short)

"""Which release and which defaults a deployment gets."""

import re

import pytest

from bob.errors import UsageError
from bob.keys import RELEASE_KEY, SERVICES
from bob.services.catalogue import Settings, own_catalogue
from bob.services.deploy.images import newest
from bob.services.jobs import job_text
from bob.services.places import wanted_services
from bob.services.release import release_of
from bob.services.sizing import HostSize, defaults_for, derived, smallest
from bob.services.specs import RecordedSpec, ServiceSpec
from tests.unit.services.service_world import World

CATALOGUE = own_catalogue()
CLOUD = CATALOGUE.in_order("compute", "horizon", "cinder")


def host(cpus, gib):
    return HostSize(cpus, gib * 1000)  # the kernel keeps some


@pytest.mark.parametrize(
    ("keys", "release"),
    [
        ({}, "epoxy"),
        ({SERVICES + "redis": '{"count": 1}'}, "epoxy"),
        ({SERVICES + "mariadb": '{"count": 3}'}, "zed"),
        ({"galera/mariadb/history": "{}"}, "zed"),  # undeployed, but its data is there
        ({RELEASE_KEY: '{"name": "epoxy"}', "galera/mariadb/history": "{}"}, "epoxy"),
    ],
)
def test_a_cloud_without_a_record_runs_zed(keys, release):
    consul = World().consul
    for key, value in keys.items():
        consul.kv.put(key, value)
    assert release_of(consul) == release


def test_a_deployment_cannot_change_the_release():
    consul = World().consul
    assert release_of(consul, "zed") == "zed"
    consul.kv.put(RELEASE_KEY, '{"name": "zed"}')
    with pytest.raises(UsageError, match="runs Zed"):
        release_of(consul, "epoxy")


@pytest.mark.parametrize(("release", "tag"), [("zed", "bookworm"), ("epoxy", "trixie")])
def test_images_of_another_release_are_never_taken(release, tag):
    class Registry:
        name = "r"

        def tags(self, repository):
            return ["bookworm", "trixie"]

        def digest(self, repository, tag):
            return tag

    assert newest(Registry(), "bob/nova", release) == f"r/bob/nova@{tag}"


@pytest.mark.parametrize(
    ("size", "workers"),
    [(host(2, 256), None), (host(64, 16), None), (host(4, 32), 2), (host(32, 128), 4),
     (host(256, 2048), 8), (HostSize(), None)],
)  # fmt: skip
def test_workers_follow_cpus_and_memory(size, workers):
    assert derived(size).get("workers") == workers


def test_the_smallest_host_counts():
    assert smallest([(8, 64000), (32, 32000), (0, 0)]) == HostSize(8, 32000)


def job(name, size, **values):
    spec = ServiceSpec(
        count=1, image="a:1", release="epoxy", defaults=defaults_for(CATALOGUE.service(name), size)
    )
    return job_text(CATALOGUE, name, spec, Settings(values=values))


def test_a_two_core_host_has_the_cpu_for_an_instance_of_every_service():
    """That is what it runs when one of three hosts has failed."""
    names = {service.name for service in CLOUD} | {"keepalived", "monitoring", "registry"}
    tasks = [task for name in names for task in job(name, host(2, 16)).split('\n    task "')[1:]]
    lasting = (task for task in tasks if not re.search(r"sidecar += false", task))
    assert sum(int(re.search(r"\n +cpu += (\d+)", task)[1]) for task in lasting) <= 2 * 1900


def limits(text):
    tasks = re.split(r'\n    task "', text)[1:]
    found = {task.partition('"')[0]: re.search(r"memory_max = (\d+)", task) for task in tasks}
    return {name: int(limit[1]) for name, limit in found.items() if limit}


def test_every_task_with_workers_gets_memory_for_them():
    one, four = limits(job("nova", HostSize())), limits(job("nova", HostSize(), workers="4"))
    grown = {name for name in one if four[name] >= one[name] + 3 * 150}
    assert grown == {"nova", "metadata", "scheduler", "conductor"}


def test_an_operators_value_beats_the_derived_one():
    assert "--processes 4 " in job("placement", host(32, 128))
    assert "--processes 3 " in job("placement", host(32, 128), workers="3")


@pytest.mark.parametrize("size", [host(4, 32), host(32, 128), host(128, 1024)])
def test_all_services_fit_into_what_a_host_reserves(size):
    jobs = "".join(job(service.name, size) for service in CLOUD)
    kept = sum(map(int, re.findall(r"\n +memory = (\d+)", jobs)))
    assert kept < derived(size)["reserved_memory"] + 1536  # the prestart tasks have ended
    assert derived(size)["reserved_memory"] < size.memory / 4


def test_defaults_stay_unless_a_deployment_names_a_size():
    known = {"memcached": RecordedSpec(count=1, image="a:1", defaults={"memory": 9})}
    assert wanted_services(CATALOGUE, ["memcached"], {}, known)["memcached"].defaults == {
        "memory": 9
    }


@pytest.mark.parametrize("name", ["mariadb", "haproxy", "nova"])
def test_no_haproxy_takes_a_thread_for_each_cpu(name):
    sections = re.findall(
        r"global(?:\\n|\n) +user haproxy.*?defaults", job(name, host(64, 256)), re.S
    )
    assert sections
    assert all(re.search(r"nbthread [1-8]\b", each) for each in sections)


def test_neutron_s_heartbeats_get_a_worker_on_large_hosts():
    assert "rpc_state_report_workers = 0" in job("neutron", HostSize())
    assert "rpc_state_report_workers = 1" in job("neutron", host(32, 128))

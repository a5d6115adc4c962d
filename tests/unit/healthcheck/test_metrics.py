import json

import pytest

from healthcheck.metrics import hardware, host, vms
from healthcheck.metrics.rates import Rates
from sidecars.runtime.influx import Metric

DOMAIN = vms.parse_domain(b"""<domstatus><domain><name>instance-1</name><uuid>id</uuid><metadata>
<n:instance xmlns:n="http://openstack.org/xmlns/libvirt/nova/1.1"><n:name>web &amp; db</n:name>
<n:owner><n:project uuid="1">sales</n:project></n:owner></n:instance></metadata><vcpu>2</vcpu>
<devices><channel><target name="org.qemu.guest_agent.0" state="connected"/></channel></devices>
</domain></domstatus>""")


def test_a_counter_has_no_rate_at_first_and_after_a_reset():
    rates = Rates()
    samples = enumerate((100, 160, 5, 35))
    found = [rates.convert([Metric("m", {"+n": n})], 30.0 * at)[0].fields for at, n in samples]
    assert found == [{}, {"n": 2}, {}, {"n": 1}]


def test_this_host():
    fields = next(host.collect(None)).fields
    assert 0 < fields["memory_used_bytes"] < fields["memory_bytes"]
    assert fields["+cpu_percent"] > 0


def test_a_vm_has_its_novas_name_summed_disks_and_bounded_memory():
    stats = {
        "cpu.time": 4 * 10**9, "block.0.rd.bytes": 1, "block.1.rd.bytes": 2,
        "balloon.maximum": 1024, "balloon.available": 10**18, "balloon.usable": 0,
    }  # fmt: skip
    output = "Domain: 'instance-1'\n" + "".join(f"  {k}={v}\n" for k, v in stats.items())
    (metric,) = vms.parse_stats(f"{output}\nDomain: 'new'\n", {"instance-1": DOMAIN})
    assert DOMAIN.agent
    assert metric.tags == {"vm": "id", "name": "web & db", "project": "sales"}
    expected = {"+cpu_percent": 200, "+read_bytes_per_s": 3, "memory_percent": 100}
    assert expected.items() <= metric.fields.items()


def answer(*mounts, used=1, size=4):
    listed = [{"mountpoint": each, "used-bytes": used, "total-bytes": size} for each in mounts]
    return json.dumps({"return": listed})


@pytest.mark.parametrize(
    "text",
    ["", "[]", '{"return": 1}', '{"return": [1, null]}', "[" * 2000, answer("/", size=0, used=0),
     answer("/", used=5), answer("/", size=10**400), answer("/", used="1"), answer(7),
     answer("/\nhost x=1"), answer("/" * 200), answer("\ud800")],
    ids=lambda text: text[:20],
)  # fmt: skip
def test_a_guests_nonsense_is_dropped(text):
    assert list(vms.parse_filesystems(text, DOMAIN, set())) == []


def test_a_guest_can_create_only_so_many_series():
    seen = set()
    found = [
        m for n in range(99) for m in vms.parse_filesystems(answer("/", f"/{n}"), DOMAIN, seen)
    ]
    assert len({each.tags["mount"] for each in found}) == vms.MOUNTS
    assert (found[-1].tags["mount"], found[-1].fields["used_percent"]) == ("/", 25)


def test_sensors_and_smart():
    output = "Temp,41,degrees C,ok\nTemp,90,degrees C,cr\nFAN2,,,ns\nPS,70h,ok,10.1,Presence\n"
    found = [(m.tags["sensor"], *m.fields.values()) for m in hardware.parse_sensors(output)]
    assert found == [("Temp", 41, True), ("Temp 2", 90, False)]
    table = {"table": [{"id": 5, "raw": {"value": 8}}, {"id": 1, "raw": {"value": 9}}]}
    disk = {"smart_status": {"passed": False}, "ata_smart_attributes": table}
    assert hardware.parse_smart("sda", disk).fields == {"passed": 0, "reallocated_sectors": 8}

"""The CPU model of VMs on unlike hosts, and a reinstalled host's id."""

from dataclasses import replace

import pytest

from sidecars.compute import cpus, start

CAPABILITIES = """<domainCapabilities><machine>pc-i440fx-7.2</machine><cpu>
<mode name='host-model' supported='yes'><model fallback='forbid'>Haswell-noTSX-IBRS</model>
  <feature policy='require' name='ssbd'/><feature policy='require' name='md-clear'/>
  <feature policy='disable' name='stibp'/></mode>
<mode name='custom' supported='yes'><model usable='yes' vendor='Intel'>Westmere</model>
  <model usable='yes' vendor='Intel'>Haswell-noTSX-IBRS</model><model usable='yes'>486</model>
  <model usable='no' vendor='Intel'>SapphireRapids</model></mode></cpu></domainCapabilities>"""
OLD = cpus.parse(CAPABILITIES)
NEW = cpus.Cpu("new", ["SapphireRapids", *OLD.models], ["ssbd", "stibp"], OLD.machine)
AMD = cpus.Cpu("amd", ["EPYC-Rome", "Westmere"], ["amd-ssbd"], OLD.machine)


def test_only_usable_models_and_present_flags_count():
    assert (OLD.models, OLD.flags) == (["Haswell-noTSX-IBRS", "Westmere"], ["md-clear", "ssbd"])
    with pytest.raises(OSError, match="domcapabilities"):
        cpus.parse("error: no connection")


@pytest.mark.parametrize(
    ("wanted", "hosts", "lines"),
    [
        ("shared", [OLD, OLD], ["cpu_mode = host-model"]),
        ("shared", [NEW, OLD], ["cpu_models = Haswell-noTSX-IBRS", "cpu_model_extra_flags = ssbd"]),
        ("shared", [NEW, OLD, AMD], ["cpu_models = Westmere"]),
        ("host-passthrough", [NEW, OLD], ["cpu_mode = host-passthrough"]),
        ("Nehalem", [OLD], ["cpu_mode = custom", "cpu_models = Nehalem"]),
        ("shared", [replace(OLD, machine="pc-i440fx-10.0"), OLD],
         ["hw_machine_type = x86_64=pc-i440fx-7.2"]),
    ],
)  # fmt: skip
def test_vms_get_what_every_host_has(wanted, hosts, lines):
    assert {*lines} <= {*cpus.settings(wanted, hosts).splitlines()}
    assert cpus.settings(wanted, hosts) == cpus.settings(wanted, hosts[::-1])


def test_a_host_takes_only_the_id_of_its_one_compute_node():
    known = [{"id": i, "service": {"host": h}} for i, h in ("a1", "b2", "c2")]
    assert [start.id_of(host, known) for host in "123"] == ["a", "", ""]

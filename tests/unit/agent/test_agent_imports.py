import subprocess
import sys

CODE = """
import sys
import bob.agent.daemon, bob.agent.leading
from bob.operations.duty import duties
duties()
print(*sys.modules)
"""
LARGE = {
    "acme", "bob.vms.launch", "bob.images", "bob.toolchain", "cryptography", "email.mime",
    "openstack", "paramiko", "requests",
}  # fmt: skip


def test_an_idle_server_loads_nothing_that_only_operations_need():
    done = subprocess.run([sys.executable, "-c", CODE], capture_output=True, text=True, check=True)
    assert LARGE.intersection(done.stdout.split()) == set()

"""What runs routers in an image: the namespaces that it makes are there for whatever comes next."""

from __future__ import annotations

import subprocess
from pathlib import Path

ENTER = Path(__file__).parents[4] / "jobs/compute/enter.sh"
# A host of its own: /run is shared between mount namespaces, as systemd has it. The image has the
# programs of this machine. Each line with `inside` is a program that begins and ends.
HOST = """
set -eu
image=$1/image config=$1/config
mount -t tmpfs none /run
mount --make-shared /run
mkdir /run/netns
mount -t tmpfs none /var/lib
mkdir /var/lib/neutron
mkdir -p "$image/usr" "$image/etc" "$config"
mount --bind /usr "$image/usr"
for folder in bin sbin lib lib64; do ln -s "usr/$folder" "$image/$folder"; done
echo settings >"$config/neutron.conf"
echo consul >"$config/resolv.conf"
inside() {
  unshare --mount --propagation unchanged sh "$enter" "$image" "$config" "$@"
}
before=$(findmnt --noheadings --output TARGET | grep -c "$image")
inside ip netns add router
inside ip netns exec router cat /etc/bob/neutron.conf /etc/resolv.conf
ip netns exec router echo host
test "$(findmnt --noheadings --output TARGET | grep -c "$image")" = "$before"
inside ip netns delete router
test -z "$(ip netns)"
echo gone
"""


def test_namespaces_outlive_the_program_that_made_them(tmp_path: Path) -> None:
    unshare = ("unshare", "--mount", "--propagation", "private")
    done = subprocess.run(
        [*unshare, "env", f"enter={ENTER}", "sh", "-c", HOST, "sh", str(tmp_path)],
        capture_output=True, text=True, timeout=60, check=False,
    )  # fmt: skip
    assert (done.stdout.split(), done.stderr) == (["settings", "consul", "host", "gone"], "")

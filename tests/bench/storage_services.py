"""S3 through the VIP against the gateway's own rate, and a share's pause in a power loss.

[BOB_TESTS_CLOUD=NAME] python -m tests.bench.storage_services
"""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.lab.clouds import given_or_reduced
from tests.lab.storage import site

# The size, and the requests and connections of a round.
LOADS = {"4 KB": (4096, 400, 8), "64 MB": (64 * 2**20, 2, 2)}
ROUNDS = 7


def rate(cloud, keys, method, load):
    """Requests per second of curl on a host, since only hosts reach a gateway directly."""
    (size, count, connections), api = load, site.s3(keys, signature_version="s3v4")
    lines = ["-H Expect:"]
    for number in range(count):
        place = {"Bucket": "bench", "Key": f"{size}-{number % 50}"}
        lines += [
            f'url = "{api.generate_presigned_url(f"{method}_object", place)}"',
            "-o /dev/null",
        ]
        lines += [f"-T /var/tmp/{size}"] * (method == "put")
    parallel = f"--parallel --parallel-immediate --parallel-max {connections}"
    curl = f"curl -fk --no-progress-meter --fail-early {parallel} -K -"
    argv = cloud.lab.sandbox.ssh_command("n1", ["sh", "-ec", f"date +%s.%N; {curl}; date +%s.%N"])
    began, ended = subprocess.check_output(
        argv, input="\n".join(lines), text=True, timeout=600
    ).split()
    return count / (float(ended) - float(began))


def objects(cloud, own, undo):
    keys, gateway = (
        own.asked("bucket", "add", "bench")["environment"],
        cloud.instances("radosgw")[0],
    )
    user = f"--uid='{own.id}${own.id}'"
    (local,) = json.loads(
        cloud.lab.on("n1", f"radosgw-admin key create {user} --key-type=s3 --gen-access-key")
    )["keys"]
    direct = keys | {
        "AWS_ENDPOINT_URL": f"https://{gateway.address}:{gateway.port}",
        "AWS_ACCESS_KEY_ID": local["access_key"],
        "AWS_SECRET_ACCESS_KEY": local["secret_key"],
    }
    for name, load in LOADS.items():
        cloud.lab.on("n1", f"head -c {load[0]} /dev/urandom >/var/tmp/{load[0]}")
        undo.callback(
            cloud.lab.on, "n1", f"rm /var/tmp/{load[0]}; radosgw-admin gc process --include-all"
        )
        for method in ("put", "get"):
            rounds = [[rate(cloud, e, method, load) for e in (keys, direct)] for _ in range(ROUNDS)]
            ratios = sorted(vip / plain for vip, plain in rounds)
            print(
                f"{name} {method}: {median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f}) of "
                f"{median(plain for _, plain in rounds):.1f} requests/s",
                flush=True,
            )


def share(cloud, own):
    made = own.asked("share", "add", "data", "--size=1GB")
    own.launch("writer")
    own.ssh("writer", site.mounting(made))
    for daemon in site.DAEMONS:
        (pause,), lost = site.share_failover(cloud, own, daemon)
        print(f"power loss of {', '.join(['the gateway', *lost])}: writes resume after {pause} s")


if __name__ == "__main__":
    with ExitStack() as stack:
        given = stack.enter_context(given_or_reduced("storage", "--storage-services"))
        work = Path(stack.enter_context(TemporaryDirectory()))
        project = stack.enter_context(site.founded(given, "bench", work))
        objects(given, project, stack)
        share(given, project)

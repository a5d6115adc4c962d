"""`bob on`."""

import random
import signal
import subprocess

import pytest

from tests.lab.harness import LONG, await_true

pytestmark = pytest.mark.cli


def on(lab, *words):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    return subprocess.Popen(lab.command("on", "n2", *words), env=lab.environment, **pipes)


def test_streams_arguments_and_the_exit_status_arrive_unchanged(cluster):
    data, odd = random.Random(1).randbytes(2**20), "a 'b' $c\n\\ ü"
    process = on(cluster, "--", "sh", "-c", 'cat; printf %s "$(hostname)$0" >&2; exit 42', odd)

    assert process.communicate(data, LONG) == (data, f"n2{odd}".encode())
    assert process.returncode == 42
    assert "nonesuch: No such file" in cluster.bob("on", "n2", "--", "nonesuch", code=127).stderr


@pytest.mark.parametrize(("sent", "code"), [(signal.SIGINT, 9), (signal.SIGTERM, 143)])
def test_a_signal_reaches_the_command(cluster, sent, code):
    with on(cluster, "--", "sh", "-c", "trap 'exit 9' INT; echo; sleep 600") as process:
        process.stdout.readline()
        process.send_signal(sent)

        assert process.wait(LONG) == code


def test_the_command_ends_with_its_connection(cluster):
    script = "kill $(ps -o ppid= $PPID); exec sleep 601"

    cluster.bob("on", "n2", "--", "sh", "-c", script, code=255)

    left = "pgrep -xf 'sleep 601'; find /run -maxdepth 1 -name 'bob-on-*'"
    await_true(lambda: not cluster.on("n2", left).strip(), what="its end", deadline=30)


def test_docker_and_a_directory_are_forwarded(cluster):
    script = 'curl -s --unix-socket "${DOCKER_HOST#unix://}" localhost/info >"$BOB_DIR/forwarded"'

    cluster.bob("on", "n2", "--forward", "--dir", "/root", "--", "sh", "-c", script)

    assert '"Name":"n2"' in cluster.on("n2", "cat /root/forwarded; rm /root/forwarded")
    assert "cannot mount" in cluster.bob("on", "n2", "--forward", "--dir", "/none", code=1).stderr

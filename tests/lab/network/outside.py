"""Machines on the sandbox's LAN. They have no default route, so nothing leaves the sandbox."""

import re
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from bob.images import building
from bob.images.recipes import Recipes
from bob.machine.programs import run
from tests.lab.harness import LONG, await_true

BEHIND, HOST_BEHIND = "192.168.99.0/24", "192.168.99.1"
PLAIN = "defaults\n mode http\n timeout client 50s\n timeout server 50s\n timeout connect 5s\n"
# Debian's strongSwan as it comes, except for ESP in userspace, which this kernel lacks.
STRONGSWAN = """set -e; mkdir root upper work
mount -t overlay o -o lowerdir={layers},upperdir=upper,workdir=work root
mount --bind /dev root/dev; mount -t proc p root/proc; cp swanctl.conf root/etc/swanctl
sed -i 's/load = no/load = yes/' root/etc/strongswan.d/charon/kernel-libipsec.conf
printf 'charon-systemd {{\\n start-scripts {{\\n all = swanctl -q\\n }}\\n}}' \
  >root/etc/strongswan.d/go.conf
exec chroot root charon-systemd 2>log"""
PEER = """connections {{
  cloud {{
    version = 2
    remote_addrs = {address}
    proposals = aes256-sha256-modp2048
    local {{
      auth = psk
      id = office.example.org
    }}
    remote {{
      auth = psk
      id = {address}
    }}
    children {{
      net {{
        local_ts = 192.168.99.0/24
        remote_ts = {subnets[0]}
        esp_proposals = aes256-sha256-modp2048
      }}
    }}
  }}
}}
secrets {{
  ike {{
    secret = 0x{secret}
  }}
}}
"""
# Prints the longest time without a response, once its input closes.
WATCH = """import select, socket, sys, time
last, longest = time.monotonic(), 0
while not select.select([0], [], [], 0.05)[0]:
    try:
        with socket.create_connection((sys.argv[1], int(sys.argv[2])), 0.3) as each:
            each.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
            if b" 200 " in each.recv(99):
                last, longest = time.monotonic(), max(longest, time.monotonic() - last)
    except OSError:
        pass
print(max(longest, time.monotonic() - last))"""


@dataclass
class Load:
    """What wrk has counted, and the longest outage in seconds."""

    requests: int = 0
    errors: int = 0
    rate: float = 0.0
    outage: float = 0.0

    def read(self, report):
        failed = " ".join(re.findall(r"(?:Socket errors|3xx responses):(.*)", report))
        self.errors = sum(map(int, re.findall(r"\d+", failed)))
        self.requests = int(re.search(r"(\d+) requests in", report)[1])
        self.rate = float(re.search(r"Requests/sec:\s*(\S+)", report)[1])
        return self


@dataclass
class Machine:
    name: str
    address: str
    directory: Path
    undo: ExitStack

    def argv(self, *words):
        return ["nsenter", f"--net=/run/netns/{self.name}", *map(str, words)]

    def run(self, *words, check=True):
        done = subprocess.run(self.argv(*words), capture_output=True, text=True, timeout=LONG)
        assert not (check and done.returncode), done.stderr
        return done.stdout.strip()

    def start(self, *words, **options):
        started = subprocess.Popen(self.argv(*words), cwd=self.directory, text=True, **options)
        self.undo.enter_context(started)
        self.undo.callback(started.terminate)
        return started

    def get(self, url, *options):
        """The body, or "" after any failure."""
        return self.run("curl", "-fs", "--noproxy", "*", "-m", 4, *options, url, check=False)

    def await_page(self, url, *options, works=True):
        def fetched():
            return [page] if bool(page := self.get(url, *options)) == works else None

        return await_true(fetched, what=f"{url}: {works=}", deadline=LONG / 2, interval=0.5)[0]

    def serve(self, *ports):
        """Fast web servers that answer with their client's address. Returns them as members."""
        answer = "http-request return status 200 content-type text/plain lf-string %[src]"
        text = "".join(f"frontend f{each}\n bind :{each}\n {answer}\n" for each in ports)
        (self.directory / "haproxy.cfg").write_text(
            f"global\n nbthread 1\n maxconn 500\n{PLAIN}{text}"
        )
        self.start("haproxy", "-db", "-f", "haproxy.cfg")
        return [f"{self.address}:{each}" for each in ports]

    @contextmanager
    def loading(self, address, port=80, connections=4):
        """Run wrk meanwhile, paced to leave the hosts some CPU."""
        (self.directory / "paced.lua").write_text("function delay() return 10 end")
        options = "-t1", f"-c{connections}", "-d1h", "--timeout=20s", "--script=paced.lua"
        wrk = self.start("wrk", *options, f"http://{address}:{port}/", stdout=subprocess.PIPE)
        watch = self.start(
            sys.executable,
            "-c",
            WATCH,
            address,
            port,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        yield (load := Load())
        load.outage = float(watch.communicate(timeout=LONG)[0])
        wrk.send_signal(2)
        load.read(wrk.communicate(timeout=LONG)[0])

    def wireguard(self, file):
        self.undo.callback(self.run, "wg-quick", "down", file)
        subprocess.run(self.argv("wg-quick", "up", file), check=True, timeout=LONG)

    def strongswan(self, site, secret):
        """Become the peer of a site in `bob vpn ls`, with `HOST_BEHIND` in its subnet."""
        built = building.build(Recipes(), ["compute-extras"], fresh=False, say=print)
        layers = ":".join(str(each.diff) for each in reversed(built))
        (self.directory / "swanctl.conf").write_text(
            PEER.format(**site, secret=secret.encode().hex())
        )
        self.run("ip", "address", "add", f"{HOST_BEHIND}/32", "dev", "eth0")
        return self.start("unshare", "--mount", "sh", "-c", STRONGSWAN.format(layers=layers))


@contextmanager
def machine(cloud, number, directory):
    layout, end = cloud.lab.sandbox.layout, f"out{number}"
    name, address = f"{layout.netns}-n{number}", f"{cloud.shared.rpartition('.')[0]}.{number}"
    (directory := directory / end).mkdir()
    with ExitStack() as undo:
        run("ip", "netns", "add", name)
        undo.callback(run, "ip", "netns", "del", name)
        link = "ip", "-n", layout.netns, "link"
        peer = "peer", "eth0", "address", f"02:00:00:00:00:{number:02x}", "netns", name
        run(*link, "add", end, "up", "master", "mgmt", "type", "veth", *peer)
        undo.callback(run, *link, "del", end)
        made = Machine(name, address, directory, undo)
        made.run(
            "sh", "-ec", f"ip link set lo up; ip link set eth0 up; ip a add {address}/24 dev eth0"
        )
        made.run("ethtool", "-K", "eth0", "tx", "off")
        yield made

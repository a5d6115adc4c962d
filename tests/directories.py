"""A real OpenLDAP and a real Samba domain controller, each with TLS and a CA of its own."""

import base64
import os
import signal
import socket
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from ipaddress import IPv4Address
from pathlib import Path

from bob.provision.certificates import LeafRequest, issue
from bob.waiting import wait_for
from tests.contract.certificates import ca

BASE, PASSWORD = "dc=example,dc=test", "Pass w0rd,ü$1%"
SECONDS = 300


@dataclass(frozen=True)
class Directory:
    url: str
    plain_url: str
    bind_dn: str
    home: Path
    process: subprocess.Popen

    @property
    def options(self):
        return "--bind-dn", self.bind_dn, "--ca", str(self.home / "ca.pem")

    @contextmanager
    def frozen(self):
        """It accepts connections, and never responds."""
        os.killpg(self.process.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.killpg(self.process.pid, signal.SIGCONT)

    def tool(self, *words):
        run("samba-tool", *words, "-s", self.home / "etc/smb.conf")


def run(*words, **more):
    done = subprocess.run(words, capture_output=True, text=True, timeout=SECONDS, **more)
    assert done.returncode == 0, done.stdout + done.stderr


def certify(home, address, name):
    home.mkdir()
    pair = issue(ca(name), LeafRequest((name,), (IPv4Address(address),)), datetime.now(UTC))
    (home / "ca.pem").write_bytes(ca(name).certificate)
    (home / "server.pem").touch(0o600)
    (home / "server.pem").write_text(pair.bundle())


@contextmanager
def started(home, address, port, *command):
    def listens():
        assert process.poll() is None, (home / "log").read_text()
        with suppress(OSError), socket.create_connection((address, port), 5):
            return True
        return False

    with (home / "log").open("w") as log:
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True
        )
    with process:
        try:
            wait_for(listens, what=command[0], deadline=SECONDS, interval=0.2)
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def entry(dn, kind, **values):
    pairs = [("dn", dn), ("objectClass", kind)]
    pairs += (
        (key, v)
        for key, each in values.items()
        for v in ([each] if isinstance(each, str) else each)
    )
    return (
        "".join(f"{key}:: {base64.b64encode(text.encode()).decode()}\n" for key, text in pairs)
        + "\n"
    )


def dn_of(name):
    return "cn=" + name.replace(",", "\\,") + f",{BASE}"


def free_port(address):
    with socket.create_server((address, 0)) as free:
        return free.getsockname()[1]


@contextmanager
def openldap(home, address, groups, more=0, *, posix=False):
    """`groups` maps names to their users; `more` users are in none. Only pages exceed 1,000."""
    certify(home, address, "openldap")
    schemas = "".join(
        f"include /etc/ldap/schema/{e}.schema\n" for e in ("core", "cosine", "inetorgperson", "nis")
    )
    (home / "slapd.conf").write_text(f"""{schemas}moduleload back_mdb
TLSCertificateFile {home}/server.pem
TLSCertificateKeyFile {home}/server.pem
security tls=1
sizelimit size=1000 size.prtotal=unlimited
database mdb
maxsize 500000000
suffix {BASE}
directory {home}
index objectClass,uid,cn,member eq
access to attrs=userPassword by * auth
access to * by users read by * auth
""")
    users = [
        *sorted({e for each in groups.values() for e in each}),
        *(f"user{n}" for n in range(more)),
    ]
    entries = [
        entry(BASE, "domain", dc="example"),
        entry(dn_of("bind"), "person", cn="bind", sn="-", userPassword=PASSWORD),
    ]
    for name in users:
        mail = [f"{name}@example.test"] * (name.isascii() and name.isalnum())
        entries.append(
            entry(
                dn_of(name),
                "inetOrgPerson",
                cn=name,
                sn="-",
                uid=name,
                mail=mail,
                userPassword=PASSWORD,
            )
        )
    for name, its in groups.items():
        members = {"gidNumber": "1", "memberUid": its} if posix else {"member": map(dn_of, its)}
        entries.append(
            entry(dn_of(name), "posixGroup" if posix else "groupOfNames", cn=name, **members)
        )
    run("slapadd", "-q", "-f", home / "slapd.conf", input="".join(entries))
    urls = (
        f"ldaps://{address}:{(port := free_port(address))}",
        f"ldap://{address}:{free_port(address)}",
    )
    with started(
        home, address, port, "slapd", "-d0", "-f", home / "slapd.conf", "-h", " ".join(urls)
    ) as it:
        yield Directory(*urls, dn_of("bind"), home, it)


@contextmanager
def active_directory(home, address):
    """It serves only LDAP, and only at this address."""
    certify(home, address, "samba")
    options = {
        "interfaces": address,
        "bind interfaces only": "yes",
        "server services": "ldap",
        "tls keyfile": home / "server.pem",
        "tls certfile": home / "server.pem",
        "tls cafile": home / "ca.pem",
        "vfs objects": "dfs_samba4 acl_xattr xattr_tdb",
        "pid directory": home,
        "ncalrpc dir": home / "rpc",
        "log file": home / "samba.log",
    }
    run(
        "samba-tool", "domain", "provision", f"--targetdir={home}", "--realm=EXAMPLE.TEST",
        "--domain=EXAMPLE", "--host-name=dc", f"--host-ip={address}", "--dns-backend=NONE",
        "-s", "/dev/null", *(f"--option={name}={value}" for name, value in options.items()),
    )  # fmt: skip
    command = "samba", "-i", "-M", "single", "--no-process-group", "-s", home / "etc/smb.conf"
    with started(home, address, 636, *command) as process:
        found = Directory(
            f"ldaps://{address}", f"ldap://{address}", "bind@example.test", home, process
        )
        found.tool("user", "create", "bind", PASSWORD)
        yield found

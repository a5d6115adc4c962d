"""Configures libvirt on this host: the Ceph key for VM disks, and TLS for live migration.

Also gives VMs a lower CPU priority than the cluster's services, on which they depend.

    hypervisor.py ADDRESS SECRETS

libvirt's port requires a node certificate. QEMU has its own, from SECRETS, for VNC and live
migration. Safe to run at any time: libvirt restarts after a change, but VMs keep running.
"""

from __future__ import annotations

import grp
import hashlib
import os
import re
import sys
import tempfile
from pathlib import Path

from sidecars.compute import guests
from sidecars.runtime.files import write_if_changed
from sidecars.runtime.log import LOG
from sidecars.runtime.process import run

CERTIFICATES = Path("/etc/bob/nomad")
PKI = Path("/etc/bob/libvirt")  # the same certificates, under the names that libvirt expects
NOVA_PKI = Path("/var/lib/bob/compute/etc/libvirt")  # nova-compute sees it as PKI, for transfer.py
CONFIG = Path("/etc/libvirt/libvirtd.conf")
QEMU_CONFIG = Path("/etc/libvirt/qemu.conf")
QEMU_PKI = Path("/etc/pki/qemu/bob")  # AppArmor lets QEMU read below /etc/pki/qemu
RELOAD_DUE, RELOAD_SECONDS = "reload-due", 20.0
RELOAD_VNC = '{"execute": "display-reload", "arguments": {"type": "vnc", "tls-certs": true}}'
QEMU_GROUP = "libvirt-qemu"
SOCKET, PORT = "libvirtd-tls.socket", 16514
DROP_IN = Path(f"/etc/systemd/system/{SOCKET}.d/bob.conf")
VMS, SHARE = "machine.slice", "CPUWeight=20"  # the host's services together have 100
BEGIN, END = "# Bob: VMs that move\n", "# Bob: end\n"

# Boards of the same model may share a UUID, and libvirt refuses to migrate between equal UUIDs. Its
# certificate sanity check requires a key usage that elliptic-curve keys do not have.
SETTINGS = f"""\
host_uuid_source = "machine-id"
ca_file = "{CERTIFICATES}/ca.pem"
cert_file = "{CERTIFICATES}/agent.pem"
key_file = "{CERTIFICATES}/agent-key.pem"
tls_no_sanity_certificate = 1
"""
# The ports are those that service.yaml closes.
QEMU_SETTINGS = f"""\
vnc_tls = 1
vnc_tls_x509_verify = 1
vnc_tls_x509_cert_dir = "{QEMU_PKI}"
remote_display_port_min = 5900
remote_display_port_max = 6299
migrate_tls_x509_verify = 1
migrate_tls_x509_cert_dir = "{QEMU_PKI}"
"""
LISTEN = """\
[Socket]
ListenStream=
ListenStream={address}:{port}
FreeBind=yes
"""
LIBVIRT_KEY = """\
<secret ephemeral="no" private="yes">
  <uuid>{storage}</uuid><usage type="ceph"><name>client.nova</name></usage>
</secret>
"""


def setting(ceph: str, name: str) -> str:
    """Return an option's value from the text of ceph.conf, or "" if it is not set."""
    found = re.search(rf"^{name} = (\S+)$", ceph, re.MULTILINE)
    return found[1] if found else ""


def with_settings(config: str, certificate: bytes) -> str:
    """Return libvirtd.conf with our settings last, so that they win. Other content is kept.

    The certificate's digest is included so that a renewal restarts libvirt, which reads the
    certificate only at startup.
    """
    digest = hashlib.sha256(certificate).hexdigest()[:16]
    return with_block(config, f"# {digest}\n{SETTINGS}")


def with_block(config: str, block: str) -> str:
    """Return the configuration with Bob's block at the end, replacing any previous one."""
    before, _, rest = config.partition(BEGIN)
    after = rest.partition(END)[2]
    return f"{(before + after).rstrip()}\n{BEGIN}{block}{END}".lstrip()


def link_certificates() -> None:
    """Link the certificates for libvirt. nova-compute cannot follow the links, and gets copies."""
    for directory in (PKI, NOVA_PKI):
        directory.mkdir(mode=0o700, exist_ok=True)
    names = {"cacert": "ca", "clientcert": "agent", "clientkey": "agent-key"}
    for theirs, ours in names.items():
        link = PKI / f"{theirs}.pem"
        if not link.is_symlink():
            link.symlink_to(CERTIFICATES / f"{ours}.pem")
        write_if_changed(NOVA_PKI / link.name, link.read_text(), 0o600)


def secure_qemu(secrets: Path) -> bool:
    """Install QEMU's certificate. Return True if libvirt must reread its configuration."""
    group = grp.getgrnam(QEMU_GROUP).gr_gid
    for directory in (*reversed(QEMU_PKI.parents[:2]), QEMU_PKI):
        if not directory.exists():
            directory.mkdir()
            directory.chmod(0o755)
    trusted = QEMU_PKI / "ca-cert.pem"
    if trusted.exists() and trusted.read_text() != (secrets / "qemu-ca.pem").read_text():
        (QEMU_PKI / RELOAD_DUE).touch()
    for name, source in (("ca-cert.pem", "qemu-ca.pem"), ("bundle.pem", "qemu.pem")):
        write_if_changed(QEMU_PKI / name, (secrets / source).read_text(), 0o640, (0, group))
    for name in ("server-cert", "server-key", "client-cert", "client-key"):
        if not (link := QEMU_PKI / f"{name}.pem").is_symlink():
            link.symlink_to("bundle.pem")
    known = QEMU_CONFIG.read_text() if QEMU_CONFIG.exists() else ""
    return write_if_changed(QEMU_CONFIG, with_block(known, QEMU_SETTINGS), 0o600)


def reload_consoles() -> None:
    """Make running VMs load a rotated CA for VNC. Migration rereads the files each time.

    A VM that hangs, has just stopped or has no TLS must not block the host's setup.
    """
    if not (QEMU_PKI / RELOAD_DUE).exists():
        return
    for vm in run("virsh", "list", "--uuid").split():
        try:
            reply = run("virsh", "qemu-monitor-command", vm, RELOAD_VNC, seconds=RELOAD_SECONDS)
        except OSError as error:
            reply = str(error)
        if '"return"' not in reply:
            LOG.warning("the console of %s keeps the old CA until it is migrated: %s", vm, reply)
    (QEMU_PKI / RELOAD_DUE).unlink()


def listen(address: str, *, restart: bool) -> None:
    """Make libvirt listen with TLS on `address`, for migrations from other nodes."""
    link_certificates()
    known = CONFIG.read_text() if CONFIG.exists() else ""
    wanted = with_settings(known, (CERTIFICATES / "agent.pem").read_bytes())
    changed = write_if_changed(CONFIG, wanted, 0o600)
    DROP_IN.parent.mkdir(parents=True, exist_ok=True)
    moved = write_if_changed(DROP_IN, LISTEN.format(address=address, port=PORT))
    if moved:
        run("systemctl", "daemon-reload")
    active = run("systemctl", "is-active", SOCKET, check=False) == "active"
    if restart or changed or moved or not active:
        # systemd will not start a socket whose service is already running.
        run("systemctl", "stop", "libvirtd.service")
        run("systemctl", "enable", SOCKET)
        run("systemctl", "restart", SOCKET)
        run("systemctl", "start", "libvirtd.service")


def give_way() -> None:
    """Lower the VMs' CPU weight, unless one is already set. They can still use all idle CPU."""
    if "[not set]" in run("systemctl", "show", "-p", "CPUWeight", VMS):
        run("systemctl", "set-property", VMS, SHARE)


def stop_guests_with_host() -> None:
    """Install the unit that shuts down VMs with the host; see `guests`."""
    unit = guests.UNIT.format(program="/var/lib/bob/compute/guests.py")
    changed = write_if_changed(Path("/etc/systemd/system", guests.NAME), unit)
    if changed or run("systemctl", "is-active", guests.NAME, check=False) != "active":
        run("systemctl", "enable", "--now", "--no-block", guests.NAME)


def give_key(ceph: str) -> None:
    """Store Nova's Ceph key as a libvirt secret, with Ceph's fsid as its UUID."""
    ident = setting(ceph, "fsid")
    with tempfile.TemporaryDirectory(dir="/run") as folder:
        secret, key = Path(folder, "secret.xml"), Path(folder, "key")
        secret.write_text(LIBVIRT_KEY.format(storage=ident))
        key.write_text(setting(ceph, "key"))
        run("virsh", "secret-define", str(secret))
        run("virsh", "secret-set-value", "--secret", ident, "--file", str(key))


def main(address: str, secrets: Path) -> None:
    """Configure libvirt. Raises `OSError`."""
    os.umask(0o077)
    restart = secure_qemu(secrets)
    try:
        reload_consoles()  # first: after a restart, libvirt is busy reconnecting to the VMs
    finally:
        listen(address, restart=restart)
    give_way()
    stop_guests_with_host()
    if text := (secrets / "ceph.conf").read_text():
        give_key(text)


if __name__ == "__main__":
    try:
        main(sys.argv[1], Path(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))

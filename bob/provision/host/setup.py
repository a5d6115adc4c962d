"""Sets up one host over SSH, up to the point where Bob's programs run there.

The steps claim the host for this cluster, authorize the robot's SSH key, install programs and
configuration, and make the host resolve `*.consul` through Consul.
"""

from __future__ import annotations

from collections.abc import Iterable

from bob.clients.ssh import Host, quote
from bob.errors import PreflightRefused
from bob.provision import agents, host_report, install
from bob.provision.agents import LOOPBACK, units_reading
from bob.provision.host_report import CLAIM_FILE, HostReport
from bob.provision.install import Tree
from bob.provision.rendering import NodeFile
from bob.provision.resolver import FORMER_DROP_IN, RESOLV_CONF, Resolver, resolver_file
from bob.provision.secrets import Secrets, public_line
from bob.toolchain import bundle
from bob.waiting import Deadline, wait_for
from inventory import Cluster, NetworkName

KNOWN_NAME = "consul.service.consul"  # Consul registers itself, so it exists in every cluster

# A Debian release upgrade installs a new Python, and `apt autoremove` would then remove the one
# that Bob's extension modules were built for.
_KEEP_PYTHON = (
    "p=$(readlink -f /usr/bin/python3); "
    "timeout 20 apt-mark manual ${p##*/} lib${p##*/}-stdlib >/dev/null 2>&1 </dev/null"
)
_OUTGROWN = f"""
[ "$(cat {CLAIM_FILE} 2>/dev/null)" = "$claim" ] || exit 0
systemctl is-active --quiet {agents.BOB_UNIT} && exit 0
program=$(readlink -f {agents.BIN_DIR}/{agents.BOB_UNIT})
made_for=$(sed -n 's/.*"python": "\\([0-9.]*\\)".*/\\1/p' "${{program%/*}}/bundle.json")
has=$(/usr/bin/python3 -I -S -c '{host_report.PYTHON_VERSION}')
[ -z "$made_for" ] || [ -z "$has" ] || [ "$has" = "$made_for" ] || echo outgrown
"""
# A removed package may have left the user or the group behind.
_ADD_USER = (
    f"getent group {agents.CONSUL_USER} >/dev/null || groupadd --system {agents.CONSUL_USER}; "
    f"id {agents.CONSUL_USER} >/dev/null 2>&1 || "
    f"useradd --system --gid {agents.CONSUL_USER} --home-dir {quote(str(agents.DATA_ROOT))} "
    f"--no-create-home --shell /usr/sbin/nologin {agents.CONSUL_USER}"
)
_CONSUL_FIRST = (
    f'[ "$(awk \'$1 == "nameserver" {{ print $2; exit }}\' {RESOLV_CONF})" = {LOOPBACK} ] && '
)


def claimed_by(host: Host) -> str:
    """Return the name and id of the cluster that owns the host, or "" if it is unclaimed."""
    return host.run(f"cat {CLAIM_FILE} 2>/dev/null || :").stdout.strip()


def take_claim(host: Host, claim: str, timeout: float) -> None:
    """Claim the host. Raises `PreflightRefused` if another cluster has claimed it.

    Two clusters may race for a host, so a lock on the directory makes the check and the write
    atomic. The claim file is synced before it is renamed into place; if it is empty anyway, the
    host counts as unclaimed.
    """
    script = (
        f"set -e; umask 022; f={CLAIM_FILE}; d=${{f%/*}}; mkdir -p $d; exec 9<$d; flock 9; "
        f"[ -s $f ] || {{ echo {quote(claim)} >$f.new; sync $f.new; mv $f.new $f; }}; "
        "cat $f"
    )
    found = host.run(script, timeout=timeout).stdout.strip()
    if found != claim:
        raise PreflightRefused(
            f"{host.name}: was just claimed by cluster {found.split()[0]!r}",
            cure="Leave the host in that cluster, or remove it from there first.",
        )


def key_comment(cluster: str) -> str:
    """Return the comment that identifies a cluster's key in `authorized_keys`."""
    return f"bob-{cluster}"


def key_line(cluster: Cluster, secrets: Secrets) -> str:
    """Return the cluster's `authorized_keys` line, limited to commands from the mgmt network."""
    source = cluster.networks[NetworkName.MGMT].cidr
    public = public_line(secrets.ssh_key, key_comment(cluster.name))
    return f'restrict,from="{source}" {public}'


def allow_login(host: Host, cluster: Cluster, secrets: Secrets) -> None:
    """Authorize the cluster's SSH key for the login user, replacing any previous cluster key."""
    host.run(_change_key(host, cluster.name, key_line(cluster, secrets)))


def forbid_login(host: Host, cluster: str) -> None:
    """Remove the cluster's key from `authorized_keys`, leaving all other lines."""
    host.run(_change_key(host, cluster, ""))


def _change_key(host: Host, cluster: str, new: str) -> str:
    """Return a script that updates `authorized_keys` atomically, so no user is ever locked out."""
    user = quote(host.login.user)
    return (
        f"set -e; umask 077; home=$(getent passwd {user} | cut -d: -f6); d=$home/.ssh; "
        f"f=$d/authorized_keys; t=$f.bob-$$; "
        f'[ -d "$d" ] || {{ mkdir "$d"; chown {user}: "$d"; }}; [ -e "$f" ] || : >"$f"; '
        f'cp -p "$f" "$t"; {{ grep -v {quote(f" {key_comment(cluster)}$")} "$f" || :; '
        f'printf %s {quote(new + chr(10) if new else "")}; }} >"$t"; '
        f'chown {user}: "$t"; mv "$t" "$f"\n'
    )


def programs(
    binaries: Iterable[install.Program], report: HostReport, units: Iterable[str] = ()
) -> tuple[install.Program, ...]:
    """List the programs to install on a host, including a build of Bob for its Python.

    `units` are the units that run Bob and must restart when it is replaced.
    """
    own = bundle.ensure(report.python, report.arch)
    others = tuple(unit for unit in units if unit != agents.BOB_UNIT)
    prepare = bundle.compile_script(report.python)
    return (*binaries, Tree(agents.BOB_UNIT, own.digest, own.sha256, own.packed, others, prepare))


def send(host: Host, wanted: Iterable[install.Program], deadline: Deadline) -> None:
    """Copy the programs that the host lacks. Each one gets the deadline's full duration."""
    for program in install.missing_programs(host, wanted):
        install.send_program(host, program, deadline.seconds)


def outgrown(host: Host, claim: str) -> bool:
    """Return whether bob-agent is down on a member because its Python version has changed."""
    return host.run(f"claim={quote(claim)}\n{_OUTGROWN}").stdout.strip() == "outgrown"


def renew(host: Host, deadline: Deadline) -> None:
    """Install a build of Bob for the host's current Python, and restart its units."""
    send(host, programs((), host_report.gather(host)), deadline)
    units = " ".join(agents.OWN_UNITS)
    host.run(
        f"for u in {units}; do systemctl is-enabled --quiet $u 2>/dev/null || continue; "
        f"systemctl reset-failed $u; systemctl restart --no-block $u; rm -f {install.STALE}/$u; "
        "done\n"
    )


def unconfigured(host: Host, files: Iterable[NodeFile]) -> bool:
    """Return whether a file differs, or Consul or Nomad is running with an outdated one."""
    if install.differing(host, files):
        return True
    return bool(set(install.stale_units(host)).difference(agents.OWN_UNITS))


def configure(host: Host, files: Iterable[NodeFile], deadline: Deadline) -> tuple[str, ...]:
    """Replace the files that differ; return the units that need a restart, except Bob's own."""
    files = tuple(files)
    paths = set(install.differing(host, files))
    changed = [file for file in files if file.path in paths]
    if changed:
        host.run(f"{_KEEP_PYTHON}\n{_ADD_USER}", timeout=deadline.left())
        install.send_files(host, changed, sorted(units_reading(f.path for f in changed)))
    stale = install.reload_units(host) if install.stale_units(host) else ()
    return tuple(unit for unit in stale if unit not in agents.OWN_UNITS)


def resolves(host: Host, resolver: Resolver) -> bool:
    """Return whether the resolver is configured correctly and libc resolves a Consul name."""
    if resolver.resolved and install.differing(host, [resolver_file(resolver)]):
        return False
    # Check only that Consul is first: bob-agent keeps resolvers that other programs add.
    first = "" if resolver.resolved else _CONSUL_FIRST
    return host.run(f"{first}getent hosts {KNOWN_NAME}", check=False).code == 0


def ask_consul(host: Host, resolver: Resolver, deadline: Deadline) -> None:
    """Point the host's resolver at Consul, and wait until a Consul name resolves."""
    install.send_files(host, [resolver_file(resolver)])
    if resolver.resolved:
        host.run(f"rm -f {FORMER_DROP_IN}; systemctl restart systemd-resolved")
    wait_for(
        lambda: resolves(host, resolver),
        what=f"{host.name} resolves {KNOWN_NAME}",
        deadline=deadline,
        cure=f"See journalctl -u consul-mgmt on {host.name}.",
    )

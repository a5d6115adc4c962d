"""SSH access to hosts through fabric, with a timeout on every call and no secrets in argv.

Commands and their input are sent to a shell's stdin, so they do not appear in the host's process
list. fabric's own runner is not used, because it has no timeout for opening a channel and cannot
close stdin cleanly.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from bob import logs
from bob.clients import routes
from bob.clients.ssh_config import Proxy, client_config, effective_proxy
from bob.clients.ssh_errors import CHECK_HOST
from bob.clients.ssh_errors import KeyRefused as KeyRefused
from bob.clients.ssh_shell import Result as Result
from bob.clients.ssh_shell import converse
from bob.clients.ssh_shell import quote as quote
from bob.clients.ssh_target import Login as Login
from bob.errors import BobError, Permanent, Temporary
from bob.waiting import Deadline, awaiting, sleep, some_ended
from inventory.names import NetworkName

if TYPE_CHECKING:
    import paramiko

    from inventory import Cluster, Ssh

T = TypeVar("T")

CONNECT_TIMEOUT = 8.0
COMMAND_TIMEOUT = 60.0
SESSION_PAUSES = (0.05, 0.2, 0.5, 1.0)
PARALLEL = 32  # k0sctl uses 30; more connections gain nothing and trip sshd's MaxStartups


class CommandFailed(Permanent):
    """A remote command exited with a non-zero status."""


class Host:
    """An SSH connection to one host. Connects lazily and reconnects. Not thread-safe."""

    def __init__(self, login: Login) -> None:
        self.login = login
        self.name = login.name
        self._connection: Any = None
        self._interrupted = False
        self._log = logs.get()

    def run(
        self,
        script: str,
        *,
        timeout: float = COMMAND_TIMEOUT,
        check: bool = True,
    ) -> Result:
        """Run a shell script as root. With `check`, a non-zero exit raises `CommandFailed`."""
        return self.feed("sh -s", [script.encode()], timeout=timeout, check=check)

    def feed(
        self,
        command: str,
        chunks: Iterable[bytes],
        *,
        timeout: float = COMMAND_TIMEOUT,
        check: bool = True,
    ) -> Result:
        """Run `command` as root and send `chunks` to its standard input."""
        deadline = Deadline(timeout)
        self._log.debug("ssh", host=self.name, command=command)
        try:
            channel = self._session(deadline)
            try:
                result = converse(channel, command, chunks, deadline, self.login.user)
            finally:
                channel.close()
        except (OSError, EOFError) as error:
            self.close()
            late = f"timed out after {timeout:.0f} s" if deadline.passed() else "connection lost"
            raise Temporary(
                f"{self.name}: {late}: {str(error) or type(error).__name__}", cure=CHECK_HOST
            ) from error
        except BobError as error:
            self.close()
            raise type(error)(f"{self.name}: {error}", cure=error.cure) from error
        except _ssh_error() as error:
            self.close()
            raise Temporary(f"{self.name}: {error}", cure=CHECK_HOST) from error
        if check and result.code != 0:
            said = (result.stderr or result.stdout).strip()[-500:]
            raise CommandFailed(f"{self.name}: command exited with status {result.code}: {said}")
        return result

    def host_key(self) -> str:
        """Return the SSH host key, in the format of `Login.host_key`."""
        self.run(":")
        key = self._connection.transport.get_remote_server_key()
        return f"{key.get_name()} {key.get_base64()}"

    def interrupt(self) -> None:
        """Abort a call running in another thread, and refuse all further calls."""
        self._interrupted = True
        self.close()

    def close(self) -> None:
        """Close the connection; the next call reconnects."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _session(self, deadline: Deadline) -> paramiko.Channel:
        """Open a session, retrying in case the host allows only one and the last is closing."""
        import paramiko

        for pause in SESSION_PAUSES:
            try:
                return self._transport(deadline).open_session(timeout=max(deadline.left(), 1))
            except paramiko.ChannelException:
                sleep(pause)
        try:
            return self._transport(deadline).open_session(timeout=max(deadline.left(), 1))
        except paramiko.ChannelException as error:
            raise Temporary(
                f"the host refused a new session: {error.text}",
                cure="See MaxSessions in sshd_config.",
            ) from error

    def _transport(self, deadline: Deadline) -> paramiko.Transport:
        if self._interrupted:
            raise Permanent("interrupted")
        if self._connection is None or not self._connection.is_connected:
            from bob.clients.ssh_login import log_in

            limit = min(CONNECT_TIMEOUT, max(deadline.left(), 1))
            self._connection, self.login = log_in(self.login, limit)
        connection = self._connection
        if self._interrupted:  # interrupted while connecting
            connection.close()
        transport: paramiko.Transport = connection.transport
        return transport


class Fleet:
    """A set of hosts that run the same work in parallel, with errors combined into one."""

    def __init__(self, hosts: Iterable[Host]) -> None:
        self._hosts = {host.name: host for host in hosts}

    def __iter__(self) -> Iterator[Host]:
        return iter(self._hosts.values())

    def __getitem__(self, name: str) -> Host:
        return self._hosts[name]

    def each(self, work: Callable[[Host], T], names: Iterable[str] | None = None) -> dict[str, T]:
        """Run `work` on the named hosts (default: all) in parallel; return results by name.

        All hosts are tried. Failures are raised as one error that lists each host and its reason,
        and that is `Temporary` only if all of them were.
        """
        results, errors = self.attempt(work, names)
        if errors:
            raise _join(errors)
        return results

    def attempt(
        self, work: Callable[[Host], T], names: Iterable[str] | None = None
    ) -> tuple[dict[str, T], dict[str, BobError]]:
        """Like `each`, but return the errors by host name instead of raising."""
        chosen = [self._hosts[name] for name in (self._hosts if names is None else names)]
        results: dict[str, T] = {}
        errors: dict[str, BobError] = {}
        if not chosen:
            return results, errors
        with ThreadPoolExecutor(min(PARALLEL, len(chosen))) as pool:
            futures = {host.name: pool.submit(work, host) for host in chosen}
            try:
                with awaiting(lambda: [name for name, one in futures.items() if not one.done()]):
                    for name, future in futures.items():
                        some_ended([future])
                        try:
                            results[name] = future.result()
                        except BobError as error:
                            errors[name] = error
            except BaseException:  # on interrupt, the pool would wait for running commands
                pool.shutdown(wait=False, cancel_futures=True)
                for host in chosen:
                    host.interrupt()
                raise
        return results, errors

    def close(self) -> None:
        for host in self:
            host.close()


def prepare(ssh: Ssh, first: str) -> Proxy:
    """Unlock the SSH key, set up this process's proxy, and return the inventory's proxy.

    All connections use the proxy that applies to the host `first`. This may prompt for a
    passphrase, so call it before anything else uses the terminal.
    """
    from bob.clients import ssh_keys

    ssh_keys.unlock(ssh.key, lambda: client_config(first))
    proxy = _proxy(ssh)
    routes.use(lambda: effective_proxy(proxy, first))
    return proxy


def make_fleet(cluster: Cluster, folder: Path) -> Fleet:
    """Create a `Fleet` of all nodes, prompting for a passphrase if no other key is usable.

    Host keys come from the inventory's known_hosts file, or are pinned on first contact.
    """
    prepare(cluster.ssh, str(cluster.nodes[0].addresses[NetworkName.MGMT]))
    return Fleet(map(Host, logins(cluster, folder)))


def _proxy(ssh: Ssh) -> Proxy:
    return Proxy(ssh.proxy_jump or "", ssh.proxy_command or "", ssh.user, ssh.key)


def logins(cluster: Cluster, folder: Path) -> tuple[Login, ...]:
    """Return the SSH login for each node."""
    ssh = cluster.ssh
    strict = ssh.known_hosts is not None
    # A second operator has the cluster directory, but not the first operator's known_hosts.
    given = ssh.known_hosts if ssh.known_hosts and ssh.known_hosts.exists() else None
    return tuple(
        Login(
            name=node.name,
            address=str(node.addresses[NetworkName.MGMT]),
            user=ssh.user,
            port=ssh.port,
            key=ssh.key,
            pins=given or folder / "known_hosts",
            strict=strict,
            proxy=_proxy(ssh),
        )
        for node in cluster.nodes
    )


def _join(errors: dict[str, BobError]) -> BobError:
    first = next(iter(errors.values()))
    if len(errors) == 1:
        return first
    message = f"{len(errors)} hosts failed:\n  " + "\n  ".join(str(e) for e in errors.values())
    if all(isinstance(error, Temporary) for error in errors.values()):
        return Temporary(message, cure=first.cure)
    return Permanent(message, cure=first.cure)


def _ssh_error() -> type[Exception]:
    import paramiko

    return paramiko.SSHException

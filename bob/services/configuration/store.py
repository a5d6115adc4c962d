"""Stores service configuration in Consul KV, and secrets in Nomad variables.

Each change creates an immutable generation, so instances that have not been replaced yet keep their
configuration whatever happens to the rollout. Only the robot writes these keys. No job can read
another job's secrets.

Consul keys:

- `config/<service>/generation`: the latest generation's number
- `config/<service>/params/<name>`: its values, for operators and for live parameters
- `config/<service>/templates/<file>`: its template overrides
- `config/<service>/generations/<n>/params/<name>`: the values read by instances of generation n
- `config/<service>/history/<n>`: the whole generation as JSON
- `bob/generations/<service>`: a copy of the number, so that one query covers all services

Nomad variables:

- `nomad/jobs/<service>`: the service's secrets
- `nomad/jobs/<service>/<service>`: secrets that other services share with it
"""

from __future__ import annotations

import base64
import secrets as random
import string
import uuid
from collections.abc import Iterator, Mapping

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Acl, Consul, KvEntry, Policy, Token, Txn
from bob.clients.nomad import Variables
from bob.errors import Permanent, PreflightRefused, Temporary, UsageError
from bob.keys import CONFIG, GENERATIONS
from bob.services.catalogue import Parameter, Service, Settings, as_text
from bob.services.catalogue.render import given, own, params, params_of
from bob.state.cluster_records import LEADERS_OPERATIONS, Commit

KEPT = 10  # generations; the desired one and its predecessor are never pruned
CONSUL_TOKEN = "consul_token"  # noqa: S105 - the name of a parameter
PASSWORD_LENGTH = 32
LETTERS = string.ascii_letters + string.digits  # needs no quoting in any configuration file
ATTEMPTS = 5  # writes conflict only if two operators set one service's secrets at once


class Generation(BaseModel):
    """An immutable version of a service's configuration.

    `values` (as text) and `texts` (templates by file) hold operator overrides only, not defaults.
    `secrets` names the secrets that changed with it. `at` is UTC, `by` is the requester, and
    `operation` is the id of the operation that created it.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    number: int = 0
    values: Mapping[str, str] = {}
    texts: Mapping[str, str] = {}
    secrets: tuple[str, ...] = ()
    at: str = ""
    by: str = ""
    operation: str = ""

    @property
    def settings(self) -> Settings:
        """This generation as input for rendering the job."""
        return Settings(self.number, dict(self.values), dict(self.texts))


def newest(consul: Consul, service: str) -> Generation:
    """Return the latest generation, or the empty generation 0 if none has been written."""
    entry = consul.kv.get(_number_key(service))
    return generation(consul, service, int(entry.value)) if entry else Generation()


def newest_number(consul: Consul, service: str) -> int:
    """Return the latest generation's number, or 0."""
    entry = consul.kv.get(_number_key(service))
    return int(entry.value) if entry else 0


def generation(consul: Consul, service: str, number: int) -> Generation:
    """Read a generation. Raises `Permanent` if it is not in the history."""
    if number == 0:
        return Generation()
    entry = consul.kv.get(f"{_history(service)}{number}")
    if entry is None:
        raise Permanent(
            f"{service} has no generation {number}",
            cure=f"List them: bob config history {service}",
        )
    return Generation.model_validate_json(entry.value)


def settings_of(consul: Consul, service: str, number: int) -> Settings:
    """Return the settings for rendering a generation's job."""
    return generation(consul, service, number).settings


def history(consul: Consul, service: str) -> tuple[Generation, ...]:
    """Return the retained generations, oldest first."""
    found = [Generation.model_validate_json(e.value) for e in consul.kv.list(_history(service))]
    return tuple(sorted(found, key=lambda each: each.number))


def write(
    consul: Consul, commit: Commit, service: str, made: Generation, in_use: frozenset[int]
) -> Generation:
    """Store `made` atomically as the latest generation, and return it with its number.

    Generations beyond `KEPT` are pruned unless they are `in_use`. Raises `Temporary` on a
    concurrent write.
    """
    entry = consul.kv.get(_number_key(service))
    number = int(entry.value) + 1 if entry else 1
    numbered = made.model_copy(update={"number": number})
    txn = consul.txn().cas(_number_key(service), str(number), entry.modify_index if entry else 0)
    txn.set(GENERATIONS + service, str(number))
    txn.set(f"{_history(service)}{number}", numbered.model_dump_json(indent=2))
    for name, value in made.values.items():
        txn.set(f"{params_of(service, number)}{name}", value)
    _mirror(txn, consul.kv.list(params(service)), params(service), made.values)
    templates = f"{CONFIG}{service}/templates/"
    _mirror(txn, consul.kv.list(templates), templates, made.texts)
    kept = [each.number for each in history(consul, service)]
    for old in kept[: max(len(kept) + 1 - KEPT, 0)]:
        if old not in in_use and len(txn.operations) + 2 <= LEADERS_OPERATIONS:
            txn.delete_tree(f"{CONFIG}{service}/generations/{old}/")
            txn.delete(f"{_history(service)}{old}")
    if not commit(txn).ok:
        raise Temporary(f"the configuration of {service} was changed concurrently")
    return numbered


def _mirror(txn: Txn, there: tuple[KvEntry, ...], folder: str, wanted: Mapping[str, str]) -> None:
    """Add to `txn` the minimal changes that make a KV prefix hold exactly `wanted`."""
    found = {
        entry.key.removeprefix(folder): entry.value.decode(errors="replace") for entry in there
    }
    for name, value in wanted.items():
        if found.get(name) != value:
            txn.set(folder + name, value)
    for name in found.keys() - wanted.keys():
        txn.delete(folder + name)


def _number_key(service: str) -> str:
    return f"{CONFIG}{service}/generation"


def _history(service: str) -> str:
    return f"{CONFIG}{service}/history/"


def difference(service: Service, one: Generation, other: Generation) -> tuple[str, ...]:
    """List the differences between two generations. Unset values show the catalogue's default."""
    return tuple(_difference(service, one, other))


def _difference(service: Service, one: Generation, other: Generation) -> Iterator[str]:
    for name in sorted({*one.values, *other.values}):
        old, new = (_shown(service, name, g.values.get(name)) for g in (one, other))
        if old != new:
            yield f"{name}: {old} -> {new}"
    for file in sorted({*one.texts, *other.texts}):
        old_text, new_text = one.texts.get(file), other.texts.get(file)
        if old_text != new_text:
            words = "replaced" if new_text is not None else "reset to the catalogue's"
            yield f"templates/{file}: {words}"
    for name in other.secrets:
        yield f"{name}: a new secret"


def _shown(service: Service, name: str, value: str | None) -> str:
    if value is not None:
        return value
    known = service.parameters.get(name)
    if known is None or known.default is None:
        return "(nothing)"
    return f"{as_text(known.default)} (default)"


def known_secrets(variables: Variables, service: Service) -> frozenset[str]:
    """Return the names of the secrets that are set."""
    found = variables.get(own(service.name))
    return frozenset(found.items if found else ()) & frozenset(service.secrets)


def reveal(variables: Variables, service: Service, name: str) -> str:
    """Return a secret's value. Raises `UsageError` if it has none, `Refused` if denied access."""
    if name not in service.secrets:
        raise UsageError(
            f"{service.name} has no secret {name!r}",
            cure=f"Available: {', '.join(service.secrets) or 'none'}.",
        )
    found = variables.get(own(service.name))
    if found is None or name not in found.items:
        raise UsageError(
            f"{name} of {service.name} is not set",
            cure=f"Set it with: bob config set {service.name} --secret {name}",
        )
    return found.items[name]


def check_secret(service: Service, name: str, value: str) -> None:
    """Raise `UsageError` if the secret is unknown or the value is invalid."""
    if name not in service.secrets:
        raise UsageError(
            f"{service.name} has no secret {name!r}",
            cure=f"Available: {', '.join(service.secrets) or 'none'}.",
        )
    try:
        service.secrets[name].check(value)
    except ValueError as error:
        raise UsageError(f"{name}: {error}", cure="Nothing was changed.") from None


def set_secret(variables: Variables, service: Service, name: str, value: str) -> None:
    """Validate a secret with `check_secret`, then store it and its shared copies."""
    check_secret(service, name, value)
    keep_items(variables, own(service.name), {name: value})
    _share(variables, service, {name: value})


def provide(variables: Variables, consul: Consul, service: Service) -> None:
    """Generate a service's missing secrets, leaving existing ones unchanged.

    Raises `PreflightRefused` if a missing secret must be supplied by the operator.
    """
    found = variables.get(own(service.name))
    items = dict(found.items) if found else {}
    missing = [name for name in service.secrets if name not in items]
    unknown = [
        name for name in missing if service.secrets[name].generate is None and name != CONSUL_TOKEN
    ]
    if unknown:
        raise PreflightRefused(
            f"{service.name} needs secrets that are not set: {', '.join(unknown)}",
            cure=f"bob config set {service.name} --secret {unknown[0]}",
        )
    made = {name: made_up(service.secrets[name]) for name in missing}
    if made:
        items = keep_items(variables, own(service.name), made, keep=True)
    if service.consul_rules:
        _grant(consul.acl, service, items[CONSUL_TOKEN])
    _share(variables, service, items)


def _grant(acl: Acl, service: Service, token: str) -> None:
    policy = Policy(
        name=f"bob-service-{service.name}",
        rules=service.consul_rules,
        description=f"The service {service.name}",
    )
    acl.ensure_policy(policy)
    accessor = str(uuid.uuid5(uuid.NAMESPACE_URL, f"bob/service/{service.name}/{token}"))
    acl.ensure_token(Token(accessor, token, f"The service {service.name}", (policy.name,)))


def _share(variables: Variables, service: Service, items: Mapping[str, str]) -> None:
    for name, parameter in service.secrets.items():
        for other, item in parameter.shared_with.items():
            if name in items:
                keep_items(variables, given(other), {item: items[name]})


def keep_items(
    variables: Variables, path: str, new: Mapping[str, str], *, keep: bool = False
) -> dict[str, str]:
    """Merge items into a Nomad variable and return the result. With `keep`, existing items win."""
    for _ in range(ATTEMPTS):
        found = variables.get(path)
        before = dict(found.items) if found else {}
        after = {**new, **before} if keep else {**before, **new}
        if after == before:
            return before
        if variables.put(path, after, cas=found.modify_index if found else 0):
            return after
    raise Temporary(f"the variable {path} was changed concurrently {ATTEMPTS} times")


def made_up(parameter: Parameter) -> str:
    """Generate a secret of the kind that the parameter specifies."""
    if parameter.generate == "fernet":
        return base64.urlsafe_b64encode(random.token_bytes(32)).decode()
    if parameter.generate == "password":
        return "".join(random.choice(LETTERS) for _ in range(PASSWORD_LENGTH))
    return str(uuid.uuid4())

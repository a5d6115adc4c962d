"""The configurations of services in Consul's KV, and their secrets in Nomad's variables.

Each change makes a new generation, which is never changed again. So instances that were not yet
replaced keep their configuration, whatever happens to the roll-out. Only the robot writes what is
in the KV. A secret can be read by its own job alone.

config/<service>/generation                      number of the newest generation
config/<service>/params/<name>                   its values, as people look at them; live ones are
                                                 read here by the running service
config/<service>/templates/<file>                its replaced templates
config/<service>/generations/<n>/params/<name>   what the instances of generation n read
config/<service>/history/<n>                     the whole generation as JSON
bob/generations/<service>                        the number again: all of them in one look

nomad/jobs/<service>             the secrets of a service
nomad/jobs/<service>/<service>   what other services share with it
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

KEPT = 10  # generations; the desired one and the one before it stay longer
CONSUL_TOKEN = "consul_token"  # noqa: S105 - the name of a parameter
PASSWORD_LENGTH = 32
LETTERS = string.ascii_letters + string.digits  # what no configuration file has to quote
ATTEMPTS = 5  # a write meets another one only when two people set secrets of one service at once


class Generation(BaseModel):
    """`values` (as text) and `texts` (templates by file) are what operators set; no defaults.

    `secrets` names those that were set anew with it. `at` is UTC, `by` who asked for it, and
    `operation` the id of the operation that made it.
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
        """As the rendering of the job takes it."""
        return Settings(self.number, dict(self.values), dict(self.texts))


def newest(consul: Consul, service: str) -> Generation:
    """The configuration that was written last; number 0 when nobody ever did."""
    entry = consul.kv.get(_number_key(service))
    return generation(consul, service, int(entry.value)) if entry else Generation()


def newest_number(consul: Consul, service: str) -> int:
    """Its number alone."""
    entry = consul.kv.get(_number_key(service))
    return int(entry.value) if entry else 0


def generation(consul: Consul, service: str, number: int) -> Generation:
    """One generation. Raises `Permanent` when it is no longer kept."""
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
    """What the job of a generation is rendered with."""
    return generation(consul, service, number).settings


def history(consul: Consul, service: str) -> tuple[Generation, ...]:
    """Those that are kept, oldest first."""
    found = [Generation.model_validate_json(e.value) for e in consul.kv.list(_history(service))]
    return tuple(sorted(found, key=lambda each: each.number))


def write(
    consul: Consul, commit: Commit, service: str, made: Generation, in_use: frozenset[int]
) -> Generation:
    """Make `made` the newest generation, all of it or nothing; it gets its number here.

    Generations beyond `KEPT` are forgotten unless they are `in_use`. Raises `Temporary` when
    somebody else wrote in between.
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
    """Make a folder hold exactly these values; what is there already is not written again."""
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
    """What differs, one line each; a value that nobody set is the default of the catalogue."""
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
    """Which secrets are set. Their values are not looked at."""
    found = variables.get(own(service.name))
    return frozenset(found.items if found else ()) & frozenset(service.secrets)


def reveal(variables: Variables, service: Service, name: str) -> str:
    """The value of a secret. Raises `UsageError` when there is none, `Refused` without a right."""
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
    """Raise `UsageError` for a value that is not allowed, or a secret that is none."""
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
    """Store a secret and the copies of it. Raises as `check_secret` does."""
    check_secret(service, name, value)
    keep_items(variables, own(service.name), {name: value})
    _share(variables, service, {name: value})


def provide(variables: Variables, consul: Consul, service: Service) -> None:
    """Make up the secrets that are missing; those that exist never change.

    Raises `PreflightRefused` for secrets that only an operator can know.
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
    """Put items into a variable; with `keep` none that is there changes. All items then."""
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
    """A new secret of the kind that the parameter asks for."""
    if parameter.generate == "fernet":
        return base64.urlsafe_b64encode(random.token_bytes(32)).decode()
    if parameter.generate == "password":
        return "".join(random.choice(LETTERS) for _ in range(PASSWORD_LENGTH))
    return str(uuid.uuid4())

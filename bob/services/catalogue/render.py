"""From a service to the text of its Nomad job.

The library behind it is loaded at the first text: an idle bob-agent has no use for it.
"""

from __future__ import annotations

import json
import re
import traceback
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from bob import releases
from bob.errors import BobError, Permanent
from bob.keys import CA_CERTIFICATES, CONFIG
from bob.services.catalogue import scripts
from bob.services.catalogue.catalogue import Catalogue
from bob.services.catalogue.model import Service
from bob.services.catalogue.parameter import Parameter, as_text

if TYPE_CHECKING:
    from jinja2 import Environment


VARIABLES = "nomad/jobs/"  # Nomad variables below it may be read by the job of that name
TEMPLATE = "job.nomad.hcl.j2"
TEMPLATES = "templates"  # folder of the configuration files
SHARED = "shared/"
OF = "//"  # between a service and its file in the name of a template; no name of a file has it
KEPT = 16  # catalogues whose compiled templates are kept: each kind of operation has its own


def as_hcl(value: object) -> str:
    """A value of JSON as HCL that means exactly this: `${` and `%{` in texts stay what they are."""
    return json.dumps(value, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")


def parameter(service: Service, name: str, generation: int = 0) -> str:
    """The consul-template expression for a parameter: its key in Consul KV, or the default.

    A job reads the generation that it was made for, which never changes: so an instance that was
    not replaced yet keeps its configuration, also when it restarts. A live parameter is read as it
    is now.
    """
    found = _known(service, name)
    if found.secret:
        raise Permanent(f"the parameter {name!r} is secret: write secret({name!r})")
    folder = params(service.name) if found.live else params_of(service.name, generation)
    text = json.dumps(default(found), ensure_ascii=False)
    return f'{{{{ keyOrDefault "{folder}{name}" {text} }}}}'


def secret(service: Service, name: str) -> str:
    """The consul-template expression for a secret: an item of the job's own Nomad variable."""
    if not _known(service, name).secret:
        raise Permanent(f"the parameter {name!r} is not secret: write parameter({name!r})")
    return f'{{{{ with nomadVar "{own(service.name)}" }}}}{{{{ .{name} }}}}{{{{ end }}}}'


def certificate(service: Service, name: str) -> str:
    """The consul-template expression for a certificate and its key, as one PEM text."""
    if name not in service.certificates:
        raise Permanent(f"there is no certificate {name!r}")
    item = certificate_item(name)
    return f'{{{{ with nomadVar "{own(service.name)}" }}}}{{{{ .{item} }}}}{{{{ end }}}}'


def certificate_item(name: str) -> str:
    """The item of a service's Nomad variable that holds a certificate."""
    return f"tls_{name}"


def ca_certificate(name: str) -> str:
    """The consul-template expression for the certificate of a CA."""
    return f'{{{{ key "{CA_CERTIFICATES}{name}" }}}}'


def value(service: Service, name: str, values: Mapping[str, str]) -> str:
    """The value of a parameter as text."""
    found = _known(service, name)
    if found.secret or found.live:
        raise Permanent(f"the job cannot hold the value of {name!r}: it is secret or live")
    return values.get(name, default(found))


def default(parameter: Parameter) -> str:
    """What holds while nobody has set the parameter, as text."""
    return "" if parameter.default is None else as_text(parameter.default)


def params(service: str) -> str:
    """Where the parameters of a service are as they were set last."""
    return f"{CONFIG}{service}/params/"


def params_of(service: str, generation: int) -> str:
    """Where the parameters of one generation are."""
    return f"{CONFIG}{service}/generations/{generation}/params/"


def own(service: str) -> str:
    """The Nomad variable with the secrets of a service."""
    return f"{VARIABLES}{service}"


def given(service: str) -> str:
    """The Nomad variable with what other services share: readable for its main group."""
    return f"{VARIABLES}{service}/{service}"


def _known(service: Service, name: str) -> Parameter:
    if name not in service.parameters:
        raise Permanent(f"there is no parameter {name!r}")
    return service.parameters[name]


@dataclass(frozen=True)
class Settings:
    """The configuration of a service: number, set parameters as text, and replaced templates.

    `nodes` are the nodes that a service stays on, in an order that does not change. `release`
    is that of its image, by default the latest; `defaults` are those for the size of the hosts.
    """

    generation: int = 0
    values: Mapping[str, str] = field(default_factory=dict)
    texts: Mapping[str, str] = field(default_factory=dict)
    nodes: tuple[str, ...] = ()
    release: str = ""
    defaults: Mapping[str, int] = field(default_factory=dict)

    def __hash__(self) -> int:
        """Mappings have none."""
        return hash((self.generation, frozenset(self.values.items()), self.nodes))


DEFAULTS = Settings()


def render(
    catalogue: Catalogue,
    service: Service,
    image: str | None = None,
    settings: Settings = DEFAULTS,
) -> str:
    """The job in HCL; `image` is "name:tag" for a service that has one.

    docs/checklist-service.md lists what a template sees. Raises `Permanent` that names file and
    line.
    """
    environment = _environment(catalogue)
    service = service.with_defaults(settings.defaults)
    release = releases.named(settings.release) if settings.release else releases.latest()

    def template(name: str) -> str:
        if name not in service.templates:
            raise Permanent(f"there is no template {name!r}")
        text = settings.texts.get(name)
        if text is None:
            return _render(environment, catalogue, service, f"{TEMPLATES}/{name}", context)
        own = f"{service.name}{OF}{TEMPLATES}/{name}"
        where = f"config/{service.name}/templates/{name}"
        return render_text(environment, text, own, where, context)

    context: dict[str, Any] = {
        "service": service,
        "image": image,
        "release": release.jobs,
        "file": lambda name: catalogue.text(service.name, name),
        "template": template,
        "parameter": lambda name: parameter(service, name, settings.generation),
        "secret": lambda name: secret(service, name),
        "certificate": lambda name: certificate(service, name),
        "ca": ca_certificate,
        "value": lambda name: value(service, name, settings.values),
        "given": given(service.name),
        "shared": catalogue.shared,
        "script": scripts.script,
        "package": scripts.package,
        "nodes": settings.nodes,
    }
    return _render(environment, catalogue, service, TEMPLATE, context)


def render_text(
    environment: Environment, text: str, name: str, where: str, context: dict[str, Any]
) -> str:
    """A text in the place of the template `name`, called `where` in messages."""
    try:
        code = environment.compile(text, name, where)
        made = environment.template_class.from_code(environment, code, environment.make_globals({}))
        return made.render(context)
    except _faults() as error:
        raise _told(error, where) from error


def _render(
    environment: Environment,
    catalogue: Catalogue,
    service: Service,
    file: str,
    context: dict[str, Any],
) -> str:
    try:
        return environment.get_template(f"{service.name}{OF}{file}").render(context)
    except _faults() as error:
        raise _told(error, str(catalogue.where(service.name, file))) from error


def _faults() -> tuple[type[Exception], ...]:
    """What a template may end with: it is written by people, and can compute."""
    from jinja2 import TemplateError

    return (
        TemplateError,
        BobError,
        ArithmeticError,
        AttributeError,
        LookupError,
        RecursionError,
        TypeError,
        ValueError,
    )


def _told(error: Exception, where: str) -> Permanent:
    """The error with file and line, unless it carries them already."""
    if isinstance(error, _Told):
        return error
    if line := getattr(error, "lineno", None):
        return _Told(f"{getattr(error, 'filename', None) or where}:{line}: {error}")
    for frame in reversed(traceback.extract_tb(error.__traceback__)):
        if frame.filename == where:
            return _Told(f"{where}:{frame.lineno}: {error}")
    return _Told(f"{where}: {error}")


class _Told(Permanent):
    """Names file and line."""


def _hide_comments(template: str) -> str:
    """Replace comment lines with empty Jinja comments, which keep the line numbers.

    A comment that reached the job would restart the service whenever it is edited.
    """
    return re.sub(r"(?m)^ *# .*$", "[# #]", template)


@lru_cache(maxsize=KEPT)
def _environment(catalogue: Catalogue) -> Environment:
    """Keeps compiled templates: that takes longer than all the rest, and is needed often.

    One for all services, most of whose jobs begin with the same shared files.
    """
    from jinja2 import FunctionLoader, StrictUndefined
    from jinja2.sandbox import ImmutableSandboxedEnvironment

    class Jobs(ImmutableSandboxedEnvironment):
        def join_path(self, template: str, parent: str) -> str:
            """The files that a template names are shared ones, or beside it."""
            if template.startswith(SHARED):
                return template
            return f"{parent.partition(OF)[0]}{OF}{template}"

    def load(name: str) -> tuple[str, str, None]:
        service, of_service, file = name.partition(OF)
        if not of_service:
            return _hide_comments(catalogue.shared(name.removeprefix(SHARED))), f"jobs/{name}", None
        text, where = catalogue.text(service, file), str(catalogue.where(service, file))
        return _hide_comments(text) if catalogue.is_own(service) else text, where, None

    environment = Jobs(
        loader=FunctionLoader(load),
        undefined=StrictUndefined,
        autoescape=False,  # no HTML is made here
        # `{{` belongs to consul-template; these are the marks of nomad-pack.
        variable_start_string="[[",
        variable_end_string="]]",
        block_start_string="[%",
        block_end_string="%]",
        comment_start_string="[#",
        comment_end_string="#]",
        keep_trailing_newline=True,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters["hcl"] = as_hcl
    environment.filters["uncommented"] = scripts.uncommented
    return environment

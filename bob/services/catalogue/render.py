"""Renders a service's Nomad job from its Jinja templates.

Jinja is imported lazily, because an idle bob-agent does not need it.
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


VARIABLES = "nomad/jobs/"  # a job can read the Nomad variables under this prefix plus its name
TEMPLATE = "job.nomad.hcl.j2"
TEMPLATES = "templates"  # directory of configuration file templates
SHARED = "shared/"
OF = "//"  # separates service and file in a template name; cannot occur in a file name
KEPT = 16  # catalogues whose compiled templates are cached; each operation kind has its own


def as_hcl(value: object) -> str:
    """Encode a JSON value as an HCL literal, escaping `${` and `%{` in strings."""
    return json.dumps(value, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")


def parameter(service: Service, name: str, generation: int = 0) -> str:
    """Return the consul-template expression that reads a parameter from KV, or its default.

    A job reads the immutable generation it was rendered for, so an instance keeps its
    configuration, even across restarts, until it is replaced. Live parameters read the current
    value.
    """
    found = _known(service, name)
    if found.secret:
        raise Permanent(f"the parameter {name!r} is secret: write secret({name!r})")
    folder = params(service.name) if found.live else params_of(service.name, generation)
    text = json.dumps(default(found), ensure_ascii=False)
    return f'{{{{ keyOrDefault "{folder}{name}" {text} }}}}'


def secret(service: Service, name: str) -> str:
    """Return the consul-template expression that reads a secret from the job's Nomad variable."""
    if not _known(service, name).secret:
        raise Permanent(f"the parameter {name!r} is not secret: write parameter({name!r})")
    return f'{{{{ with nomadVar "{own(service.name)}" }}}}{{{{ .{name} }}}}{{{{ end }}}}'


def certificate(service: Service, name: str) -> str:
    """Return the consul-template expression for a certificate and its key, as one PEM text."""
    if name not in service.certificates:
        raise Permanent(f"there is no certificate {name!r}")
    item = certificate_item(name)
    return f'{{{{ with nomadVar "{own(service.name)}" }}}}{{{{ .{item} }}}}{{{{ end }}}}'


def certificate_item(name: str) -> str:
    """Return the name of a certificate's item in the service's Nomad variable."""
    return f"tls_{name}"


def ca_certificate(name: str) -> str:
    """Return the consul-template expression for a CA certificate."""
    return f'{{{{ key "{CA_CERTIFICATES}{name}" }}}}'


def value(service: Service, name: str, values: Mapping[str, str]) -> str:
    """Return a parameter's value as text, for embedding in the job itself."""
    found = _known(service, name)
    if found.secret or found.live:
        raise Permanent(f"the job cannot hold the value of {name!r}: it is secret or live")
    return values.get(name, default(found))


def default(parameter: Parameter) -> str:
    """Return a parameter's default as text."""
    return "" if parameter.default is None else as_text(parameter.default)


def params(service: str) -> str:
    """Return the KV prefix of a service's latest parameter values."""
    return f"{CONFIG}{service}/params/"


def params_of(service: str, generation: int) -> str:
    """Return the KV prefix of one generation's parameter values."""
    return f"{CONFIG}{service}/generations/{generation}/params/"


def own(service: str) -> str:
    """Return the path of the Nomad variable that holds a service's secrets."""
    return f"{VARIABLES}{service}"


def given(service: str) -> str:
    """Return the path of the Nomad variable that holds secrets shared by other services.

    The service's main task group can read it.
    """
    return f"{VARIABLES}{service}/{service}"


def _known(service: Service, name: str) -> Parameter:
    if name not in service.parameters:
        raise Permanent(f"there is no parameter {name!r}")
    return service.parameters[name]


@dataclass(frozen=True)
class Settings:
    """The inputs for rendering a job: generation, parameter values and template overrides.

    `nodes` are the nodes that the service is pinned to, in a stable order. `release` is its image's
    OpenStack release, by default the latest. `defaults` are the parameter defaults sized for the
    hosts.
    """

    generation: int = 0
    values: Mapping[str, str] = field(default_factory=dict)
    texts: Mapping[str, str] = field(default_factory=dict)
    nodes: tuple[str, ...] = ()
    release: str = ""
    defaults: Mapping[str, int] = field(default_factory=dict)

    def __hash__(self) -> int:
        """Hash explicitly, because the mapping fields are not hashable."""
        return hash((self.generation, frozenset(self.values.items()), self.nodes))


DEFAULTS = Settings()


def render(
    catalogue: Catalogue,
    service: Service,
    image: str | None = None,
    settings: Settings = DEFAULTS,
) -> str:
    """Render a service's job as HCL. `image` is "name:tag", if the service has an image.

    docs/checklist-service.md lists the template context. Raises `Permanent` with the file and line.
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
    """Render `text` in place of the template `name`. Error messages refer to it as `where`."""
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
    """Return the exception types that a faulty template, or an expression in it, can raise."""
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
    """Add the file and line to an error, unless it already has them."""
    if isinstance(error, _Told):
        return error
    if line := getattr(error, "lineno", None):
        return _Told(f"{getattr(error, 'filename', None) or where}:{line}: {error}")
    for frame in reversed(traceback.extract_tb(error.__traceback__)):
        if frame.filename == where:
            return _Told(f"{where}:{frame.lineno}: {error}")
    return _Told(f"{where}: {error}")


class _Told(Permanent):
    """A template error that already includes its location."""


def _hide_comments(template: str) -> str:
    """Replace comment lines with empty Jinja comments, which keep the line numbers.

    A comment that reached the job would restart the service whenever it is edited.
    """
    return re.sub(r"(?m)^ *# .*$", "[# #]", template)


@lru_cache(maxsize=KEPT)
def _environment(catalogue: Catalogue) -> Environment:
    """Return a catalogue's Jinja environment, cached because compiling dominates render time.

    All services use one environment, since most of their jobs include the same shared files.
    """
    from jinja2 import FunctionLoader, StrictUndefined
    from jinja2.sandbox import ImmutableSandboxedEnvironment

    class Jobs(ImmutableSandboxedEnvironment):
        def join_path(self, template: str, parent: str) -> str:
            """Resolve a template name within its parent's service, unless it is a shared file."""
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
        autoescape=False,  # the output is not HTML
        # Use nomad-pack's delimiters, because `{{` belongs to consul-template.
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

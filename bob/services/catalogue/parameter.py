"""Service parameters: types, validation, and conversion to and from text."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

Name = Annotated[str, Field(pattern=r"^[a-z][a-z0-9-]{0,62}$")]
TYPES: Mapping[str, tuple[type, ...]] = {
    "text": (str,),
    "integer": (int,),
    "number": (int, float),
    "boolean": (bool,),
}
LONGEST = 4096  # characters per value; anything longer belongs in a configuration file
PLAIN = re.compile(r"[A-Za-z0-9_.~-]+")  # needs no escaping in SQL, URLs, JSON or env files
BOOLEANS = {"true": True, "false": False}


class Part(BaseModel):
    """Base class of the catalogue's models, which are immutable and reject unknown keys."""

    model_config = ConfigDict(frozen=True, extra="forbid")


Sized = Literal[
    "workers", "connections", "buffer_pool", "write_cache", "queue_memory", "reserved_memory"
]
Value = str | int | float | bool
ItemName = Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,62}$")]
"""A parameter name, also used as a Consul key, a Nomad variable item and a template identifier."""


class Parameter(Part):
    """A setting of a service: in Consul KV, or in a Nomad variable when it is secret."""

    type: Literal["text", "integer", "number", "boolean"]
    title: str = ""
    """A short description."""
    default: Value | None = None
    """Used until an operator sets another value. A secret has none."""
    sized: Sized | None = None
    """The value of `bob.services.sizing` that scales the default with the size of the hosts."""
    unit: str = ""
    """A number's display unit: "MiB", "s"."""
    minimum: float | None = None
    maximum: float | None = None
    choices: tuple[str, ...] = ()
    """The allowed values of a text; empty allows any."""
    pattern: str | None = None
    """A regular expression that the whole text has to match."""
    live: bool = False
    """Whether the running service picks up a new value without a restart."""
    secret: bool = False
    """Whether to keep the value out of Consul, operation records and output."""
    generate: Literal["password", "fernet", "uuid"] | None = None
    """What to generate at the first deployment: 32 letters and digits, a Fernet key or a UUID."""
    shared_with: Mapping[Name, ItemName] = {}
    """Services that are given a copy of the secret, and the item's name there."""

    @field_validator("pattern")
    @classmethod
    def _pattern_compiles(cls, pattern: str | None) -> str | None:
        try:
            re.compile(pattern or "")
        except re.error as error:
            raise ValueError(f"is not a regular expression: {error}") from None
        return pattern

    @model_validator(mode="after")
    def _fits_together(self) -> Parameter:
        numeric = self.type in ("integer", "number")
        if not numeric and (self.minimum is not None or self.maximum is not None):
            raise ValueError(f"a {self.type} takes no minimum or maximum")
        if self.minimum is not None and self.maximum is not None and self.minimum > self.maximum:
            raise ValueError(f"minimum {self.minimum:g} is above maximum {self.maximum:g}")
        if self.type != "text" and (self.choices or self.pattern):
            raise ValueError("only a text takes choices or a pattern")
        if self.sized and (self.type != "integer" or self.live):
            raise ValueError("only an integer that is not live can be sized")
        if self.secret:
            self._refuse_open_secret()
        elif self.generate or self.shared_with:
            raise ValueError("generate and shared_with are for secrets")
        elif self.default is None:
            raise ValueError("default is missing: only a secret has none")
        else:
            self.check(self.default, "the default ")
        return self

    def _refuse_open_secret(self) -> None:
        if self.type != "text":
            raise ValueError("a secret must be a text")
        if self.default is not None or self.live:
            raise ValueError("a secret has no default and cannot be live")

    def check(self, value: Value, what: str = "") -> None:
        """Raise `ValueError` if `value` is invalid. `what` prefixes the message."""
        said = "" if self.secret else f"{value!r} "
        if type(value) not in TYPES[self.type]:
            raise ValueError(f"{what}{said}is not of the type {self.type}")
        if isinstance(value, str):
            self._check_text(value, what + said)
        elif isinstance(value, float) and math.isnan(value):
            raise ValueError(f"{what}{said}is not a number")
        elif self.minimum is not None and value < self.minimum:
            raise ValueError(f"{what}{said}is below the minimum {self._with_unit(self.minimum)}")
        elif self.maximum is not None and value > self.maximum:
            raise ValueError(f"{what}{said}is above the maximum {self._with_unit(self.maximum)}")

    def parse(self, text: str) -> Value:
        """Parse and validate a value. Raises `ValueError` if it is invalid."""
        value: Value = text
        try:
            if self.type == "integer":
                value = int(text)
            elif self.type == "number":
                value = float(text)
            elif self.type == "boolean":
                value = BOOLEANS[text.lower()]
        except (ValueError, KeyError):
            raise ValueError(f"{text!r} is not of the type {self.type}") from None
        self.check(value)
        return value

    def _check_text(self, text: str, said: str) -> None:
        if len(text) > LONGEST:
            raise ValueError(f"a text is limited to {LONGEST} characters; this one has {len(text)}")
        if "\0" in text or (self.secret and "\n" in text):
            raise ValueError(
                f"{said}contains a character that is not allowed in configuration files"
            )
        if self.generate == "password" and not PLAIN.fullmatch(text):
            raise ValueError(f"{said}may contain only letters, digits and . _ ~ -")
        if self.choices and text not in self.choices:
            raise ValueError(f"{said}is not one of {', '.join(self.choices)}")
        if self.pattern is not None and not re.fullmatch(self.pattern, text):
            raise ValueError(f"{said}does not match {self.pattern}")

    def _with_unit(self, limit: float) -> str:
        return f"{limit:g} {self.unit}".strip()


def as_text(value: Value) -> str:
    """Format a value for Consul and configuration files."""
    return str(value).lower() if isinstance(value, bool) else str(value)

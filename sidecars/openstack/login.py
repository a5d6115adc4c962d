"""Logs in to Keystone with the account in a service's configuration file."""

from __future__ import annotations

import configparser
from collections.abc import Mapping
from typing import Any

import openstack

OPTIONS = (
    "auth_url",
    "username",
    "password",
    "project_name",
    "user_domain_id",
    "project_domain_id",
)


def configuration(service: str) -> configparser.RawConfigParser:
    """Read a service's main configuration file."""
    parser = configparser.RawConfigParser(strict=False)
    parser.read(f"/etc/{service}/{service}.conf")
    return parser


def connect(section: Mapping[str, str]) -> Any:
    """Connect to the internal endpoints. Untyped, as the SDK version depends on the image."""
    options: dict[str, Any] = {name: section[name] for name in OPTIONS}
    return openstack.connect(
        load_envvars=False, load_yaml_config=False, interface="internal", **options
    )

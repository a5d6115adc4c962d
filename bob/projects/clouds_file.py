"""A member's clouds.yaml, which doubles as its CA file: TLS libraries skip non-PEM text."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import yaml

from bob.errors import UsageError
from bob.state.operator_context import known_clusters

USUAL = "~/.config/openstack/clouds.yaml"
CA = "bob_ca"
LONGEST = 2**20
SETTINGS = ("region_name", "interface", "auth_type", "cacert")


def text(cluster: str, variables: Mapping[str, str]) -> str:
    """Render a clouds.yaml from variables like OS_AUTH_URL."""
    from bob.services.openstack import clouds_yaml

    ca = Path(variables["OS_CACERT"]).read_text() if "OS_CACERT" in variables else ""
    content = clouds_yaml(cluster, {**variables, **({"OS_CACERT": USUAL} if ca else {})})
    return (
        f"# Save this as {USUAL}. It holds your password.\n"
        f'{yaml.safe_dump(content, sort_keys=False)}{CA}: "\n{ca}"\n'
    )


def of_token(cluster: str, login: Mapping[str, str], token: str) -> str:
    """Render a clouds.yaml for an API token. `login` has `auth_url`, `region` and `ca`."""
    _, ident, secret = token.split("_", 2)
    auth = {"application_credential_id": ident, "application_credential_secret": secret}
    entry = {
        "auth_type": "v3applicationcredential",
        "auth": {"auth_url": login["auth_url"], **auth},
        "region_name": login["region"],
        "interface": "public",
        **({"cacert": USUAL} if login["ca"] else {}),
    }
    content = yaml.safe_dump({"clouds": {cluster: entry}}, sort_keys=False)
    return f'# Save this as {USUAL}. It holds your token.\n{content}{CA}: "\n{login["ca"]}"\n'


def chosen(cluster: str | None) -> dict[str, str] | None:
    """Return the variables of the clouds.yaml to use, or None for the operator's own login.

    On an operator's workstation, a file is used only if selected explicitly. Environment variables
    may be meant for another cloud, so there they select only files that Bob wrote. Raises
    `UsageError`.
    """
    name, named = os.environ.get("OS_CLOUD", ""), os.environ.get("OS_CLIENT_CONFIG_FILE", "")
    if cluster and ("/" in cluster or cluster.endswith((".yaml", ".yml"))):
        return read(Path(cluster).expanduser(), name)
    places = (Path(each).expanduser() for each in ([named] if named else ["clouds.yaml", USUAL]))
    file, operated = next(filter(Path.is_file, places), None), known_clusters()
    if file is None or cluster in operated:
        return None
    if operated and not ((name or named) and f"\n{CA}:".encode() in file.read_bytes()):
        return None
    return read(file, cluster or name)


def read(file: Path, name: str) -> dict[str, str]:
    """Return the named or only entry as OS_* variables. Errors never quote the file."""
    cure = "Use the file from `bob user add` as it is."
    try:
        with file.open("rb") as content:
            document = yaml.safe_load(content.read(LONGEST))
        clouds = dict(document["clouds"])
        if name not in clouds and (name or len(clouds) != 1):
            raise UsageError(
                f"which cloud of {file}?", cure=f"Set OS_CLOUD to one of: {', '.join(clouds)}"
            )
        entry = clouds[name or next(iter(clouds))]
        found = {key: entry[key] for key in SETTINGS if key in entry} | entry["auth"]
        if found.get("cacert") == USUAL:
            found["cacert"] = file.absolute()
        return {f"OS_{key.upper()}": str(found[key]) for key in ("auth_url", *found)}
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}", cure=cure) from None
    except yaml.YAMLError as error:
        line = mark.line + 1 if (mark := getattr(error, "problem_mark", None)) else 1
        raise UsageError(f"{file}:{line}: this is not valid YAML", cure=cure) from None
    except (KeyError, TypeError, ValueError, AttributeError):
        raise UsageError(f"{file} has no clouds.NAME.auth.auth_url", cure=cure) from None

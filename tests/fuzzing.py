"""Runs schemathesis against the console's OpenAPI description."""

import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from schemathesis import GenerationMode


def server_errors(script, examples, *, dry_run, known=None):
    """Return one request for each route that responded with 500, and the number of requests.

    Every other request gets the `known` ids, so that it passes the lookups.
    """
    description, found, count = script.json("GET", "/openapi.json"), {}, 0
    del (
        description["components"]["securitySchemes"],
        description["paths"]["/api/v1/session"]["delete"],
    )
    for methods in description["paths"].values():
        for each in methods.values():
            each.pop("security", None)

    def send(case):
        nonlocal count
        count += 1
        for part in (case.body, case.path_parameters) if count % 2 else ():
            if isinstance(part, dict):
                part |= {key: value for key, value in (known or {}).items() if key in part}
        if dry_run:
            case.query = {**(case.query if isinstance(case.query, dict) else {}), "dry_run": "true"}
        answer = case.call(script.url, script.http, verify=script.http.verify, timeout=120)
        assert answer.status_code != 401 or case.path.endswith("/session"), answer.text
        if answer.status_code == 500:
            found[case.operation.label] = case.path_parameters, case.query, case.body

    limits = settings(
        max_examples=examples,
        deadline=None,
        database=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    for result in schemathesis.openapi.from_dict(description).get_all_operations():
        valid, invalid = (result.ok().as_strategy(generation_mode=each) for each in GenerationMode)
        seed(1)(limits(given(valid | invalid)(lambda case: send(case))))()
    return found, count

"""Lets Nomad render a task's constant files only once.

Nomad starts a process for each file that it renders. Unless a template has `Once`, it renders all
files of a task again whenever data arrives for one of them. The field is set after parsing, because
an older Nomad ignores it in JSON but rejects it in HCL.

Templates with and without `Once` have separate renderers, and the one that finishes last replaces
the task's variables. So beside a template with `env`, constant files get a long wait instead.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from bob.clients.nomad.jobs import Job, map_tasks
from bob.keys import CA_CERTIFICATES

# A task's environment does not change while it runs, and a CA rotation restarts the task.
CONSTANT = re.compile(rf'\{{\{{ (env ["`]\w+["`]|key "{CA_CERTIFICATES}\w+") \}}\}}')
HOUR = 3600 * 10**9  # nanoseconds
ONCE = {"Once": True}
RARELY = {"Wait": {"Min": HOUR, "Max": HOUR}}  # the first rendering does not wait


def render_once(job: Job) -> Job:
    """Return the job with `ONCE` or `RARELY` on its constant templates."""
    return map_tasks(job, _marked)


def _marked(task: dict[str, Any]) -> dict[str, Any]:
    if not (templates := task.get("Templates")):
        return task
    mark = RARELY if any(each.get("Envvars") for each in templates) else ONCE
    marked = [each | mark if _is_constant(each) else each for each in templates]
    return {**task, "Templates": marked}


def _is_constant(template: Mapping[str, Any]) -> bool:
    if template.get("SourcePath") or template.get("Envvars") or template["ChangeMode"] != "noop":
        return False
    return (template.get("LeftDelim") or "{{") not in CONSTANT.sub("", template["EmbeddedTmpl"])

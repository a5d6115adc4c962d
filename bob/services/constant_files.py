"""Lets Nomad render a task's constant files only once.

Nomad starts a process for each file that it renders. Unless a template has `Once`, it renders all
files of a task again whenever data arrives for one of them. The field is set after parsing, because
an older Nomad ignores it in JSON but rejects it in HCL.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from bob.clients.nomad.jobs import Job, map_tasks
from bob.keys import CA_CERTIFICATES

# A task's environment and the CAs do not change while it runs.
CONSTANT = re.compile(rf'\{{\{{ (env ["`]\w+["`]|key "{CA_CERTIFICATES}\w+") \}}\}}')


def render_once(job: Job) -> Job:
    """Return the job with `Once` on its constant templates."""
    return map_tasks(job, _marked)


def _marked(task: dict[str, Any]) -> dict[str, Any]:
    if not (templates := task.get("Templates")):
        return task
    marked = [{**each, "Once": True} if _is_constant(each) else each for each in templates]
    return {**task, "Templates": marked}


def _is_constant(template: Mapping[str, Any]) -> bool:
    if template.get("SourcePath") or template.get("Envvars") or template["ChangeMode"] != "noop":
        return False
    return (template.get("LeftDelim") or "{{") not in CONSTANT.sub("", template["EmbeddedTmpl"])

"""Switches services whose image the registry has lost to the newest image.

A rebuilt image has a different digest once Debian has updated any of its packages. There is no
rolling update: after all hosts are reinstalled no instance runs, and none is healthy until its data
is restored.
"""

from __future__ import annotations

from collections.abc import Mapping

from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.jobs import definition
from bob.services.operations.deploy import BuildImages, built
from bob.services.specs import RecordedSpec, read_spec, write_spec
from bob.services.steps import catalogue_in
from bob.state.view import ClusterView
from bob.waiting import Deadline


class RecordImages(Step[OperationContext]):
    """Records the new images. The robot re-registers the jobs after the operation finishes."""

    name = "record"
    title = "Record the new images"

    def __init__(self, catalogue: Catalogue, recipes: Mapping[str, str]) -> None:
        self._catalogue = catalogue
        self._recipes = recipes

    def probe(self, context: OperationContext) -> Probe:
        changed = self._changed(context)
        return needed(f"{', '.join(changed)}: the digest has changed") if changed else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for name, spec in self._changed(context).items():
            write_spec(context.records, name, spec)

    def _changed(self, context: OperationContext) -> dict[str, RecordedSpec]:
        catalogue = catalogue_in(context, self._catalogue)
        return {
            name: with_image(catalogue, name, spec, image)
            for name, image in built(context, self._recipes).items()
            if (spec := read_spec(context.consul, name)) and spec.image != image
        }


def with_image(catalogue: Catalogue, name: str, spec: RecordedSpec, image: str) -> RecordedSpec:
    """Return `spec` with a new image and no rollback version, whose image is lost too."""
    fields = {"image": image, "definition": definition(catalogue, name, image, spec.openstack)}
    forgotten = dict.fromkeys(("job_version", "before", "before_version"))
    return spec.model_copy(update=fields | forgotten)


class ReplaceImages(Kind):
    """Replaces the target services' images. The parameter `build` maps services to recipes."""

    name = "replace-images"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return tuple(f"service/{name}" for name in request.target.split())

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        catalogue, recipes = own_catalogue(), request.params.get("build", {})
        return BuildImages(catalogue, recipes), RecordImages(catalogue, recipes)


KIND = ReplaceImages()

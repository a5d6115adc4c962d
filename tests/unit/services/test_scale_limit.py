"""Services whose data is on one host are not scaled beyond it."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest

from bob.errors import UsageError
from bob.operations.record import Request
from bob.services.catalogue import Catalogue
from bob.services.operations.scale import Scale
from bob.state.view import ClusterView


def test_more_instances_than_can_share_their_data_are_refused() -> None:
    name = "glance"
    view = cast("ClusterView", SimpleNamespace(catalogue={}, services={name: {}}))
    with pytest.raises(
        UsageError, match=f"3 instances of {name} were requested, but it supports at most 1"
    ):
        Scale(Catalogue()).check(Request("scale", name, {"count": 3}), view)

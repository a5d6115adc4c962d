"""The type of an openstacksdk connection. Importing it does not load the SDK."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from openstack.block_storage.v3._proxy import Proxy as BlockStorage
    from openstack.connection import Connection
    from openstack.identity.v3._proxy import Proxy as Identity
    from openstack.image.v2._proxy import Proxy as Images
else:
    Connection = object


class Cloud(Connection):
    """A logged-in connection, narrowed to the API versions that Bob deploys. Never instantiated."""

    block_storage: BlockStorage  # type: ignore[assignment]
    identity: Identity  # type: ignore[assignment]
    image: Images  # type: ignore[assignment]
    current_project_id: str
    current_user_id: str

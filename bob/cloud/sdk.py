"""The type of an openstacksdk connection. Importing it does not load the SDK."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from keystoneauth1.identity import BaseIdentityPlugin
    from keystoneauth1.session import Session
    from openstack.block_storage.v3._proxy import Proxy as BlockStorage
    from openstack.connection import Connection
    from openstack.identity.v3._proxy import Proxy as Identity
    from openstack.image.v2._proxy import Proxy as Images

    class _Session(Session):
        auth: BaseIdentityPlugin
else:
    Connection = object


class Cloud(Connection):
    """A logged-in connection, narrowed to the API versions that Bob deploys. Never instantiated."""

    block_storage: BlockStorage
    identity: Identity
    image: Images
    session: _Session
    current_project_id: str
    current_user_id: str

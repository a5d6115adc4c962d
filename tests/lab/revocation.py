"""A removed user, role or token stops working at every API within a minute."""

import time

import requests

from tests.lab.harness import await_none

BOUND_SECONDS = 60
PATHS = {
    "compute": "/flavors", "identity": "/auth/projects", "image": "/v2/images",
    "network": "/v2.0/extensions", "placement": "/resource_providers", "volumev3": "/types",
    "key-manager": "/v1/secrets", "orchestration": "/stacks", "baremetal": "/v1/nodes",
}  # fmt: skip


def assert_bound(cloud):
    """Each token is in all caches when it is revoked."""
    admin, tokens = cloud.openstack(), {}
    keystone, project = admin.identity, admin.current_project_id
    (role,) = keystone.roles(name="reader")
    catalog = admin.session.auth.get_access(admin.session).service_catalog
    urls = {
        kind: catalog.url_for(service_type=kind).rstrip("/") + PATHS[kind]
        for kind in (each["type"] for each in catalog.catalog)
    }
    users = {
        way: keystone.create_user(name=f"revoked-{way}-{time.time_ns()}", password=way)
        for way in ("user", "role", "token")
    }
    for way, user in users.items():
        keystone.assign_project_role_to_user(project, user, role)
        identity = {"methods": ["password"], "password": {"user": {"id": user.id, "password": way}}}
        auth = {"identity": identity, "scope": {"project": {"id": project}}}
        tokens[way] = keystone.post("/auth/tokens", json={"auth": auth}).headers["X-Subject-Token"]

    def accepts(way, kind):
        headers = {"X-Auth-Token": tokens[way]}
        answer = requests.get(urls[kind], headers=headers, verify=admin.session.verify, timeout=180)
        assert answer.status_code in (200, 401, 403, 404), (kind, answer.text)
        return answer.status_code in (200, 403)  # Keystone answers 404 for a deleted user

    workers = range(4)
    assert all(accepts(way, kind) for way in tokens for kind in urls)
    assert all(accepts(way, "identity") for way in tokens for _ in workers)
    keystone.delete_user(users.pop("user"))
    keystone.unassign_project_role_from_user(project, users["role"], role)
    assert keystone.delete("/auth/tokens", headers={"X-Subject-Token": tokens["token"]}).ok
    revoked = time.monotonic()
    assert not any(accepts(way, "identity") for way in tokens for _ in workers)

    def accepted():
        late = time.monotonic() - revoked > BOUND_SECONDS
        found = [f"{way} at {kind}" for way in tokens for kind in urls if accepts(way, kind)]
        assert not (late and found), found
        return found

    await_none(accepted, "revoked tokens work", 5 * BOUND_SECONDS, interval=5)
    print(f"all APIs rejected them after {time.monotonic() - revoked:.0f} s")
    for user in users.values():
        keystone.delete_user(user)

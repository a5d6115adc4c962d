"""Deletes a cluster, checks that nothing is left, and restores it."""

from sidecars.netns.records import DATA
from tests.lab import day_two
from tests.lab.company import eventually
from tests.lab.end_state import consul
from tests.lab.everyday import run


def leftovers(shop, ident):
    cloud, own = shop.cloud, {"project_id": shop.project.id}
    api, kv = cloud.openstack(), consul(cloud.lab).kv
    named = (
        *api.network.ports(),
        *api.network.security_groups(),
        *api.identity.users(),
        *api.compute.flavors(is_public=None),
        *api.compute.server_groups(all_projects=True),
    )
    return [
        *api.compute.servers(all_projects=True, **own),
        *api.block_storage.volumes(all_projects=True, **own),
        *api.network.ips(**own),
        *api.load_balancer.load_balancers(**own),
        *(each.name for each in named if ident in each.name),
        *(
            e
            for prefix in ("bob/k8s/", "bob/secret/", "netns/")
            for e in kv.keys(prefix)
            if ident in e
        ),
        *filter(
            None,
            (cloud.lab.on(e, f"ls {DATA}; pgrep -x etcd || :") for e in day_two.hosts(cloud.lab)),
        ),
    ]


def delete_and_restore(shop, tmp_path):
    cloud, ident = shop.cloud, shop.record.spec.id
    with day_two.backup_target(cloud, tmp_path):
        cloud.bob("backups", "run")
        assert "still running" in run(cloud, "k8s", "restore", "shop", "--yes").stderr
        assert "--yes" in shop.bob("rm", "--volumes=delete", code=2)
        shop.bob("rm", "--volumes=delete", "--yes")
        eventually(lambda: not leftovers(shop, ident), "the end of all its parts")
        cloud.bob("k8s", "restore", "shop", "--yes")
    shop.bob("kubeconfig", f"--file={shop.file}")
    shop.settle()

"""Summarizes in one sentence whether the cluster tolerates a host failure. No I/O."""

from __future__ import annotations

from bob.clients.openstack import Json
from bob.durations import rounded
from bob.state.status.view import Spare
from bob.whatif import vms
from bob.whatif.facts import Facts
from bob.whatif.predict import count_vms, predict

SMALL = 8


def outlook(spare: Spare | None, facts: Facts | None) -> str:
    """Describe whether any one host may fail.

    Claims only what `bob status` and the predictions for the riskiest hosts support.
    """
    if spare is None:
        return ""
    if needed := spare.needed:
        which = (
            f"{', '.join(needed)} must not fail"
            if len(needed) <= SMALL
            else "Many hosts must not fail"
        )
        if len(needed) == len(spare.up):
            which = "No other host may fail" if spare.lost else "No host may fail"
        return f"{which}: {spare.needs[0].why}."
    if facts is None or facts.unknown:
        return "The cluster would survive the loss of any one host; for its VMs that is unknown."
    running = [vm for vm in facts.vms.ordered if vm.state == "running"]
    found = [predict(facts, host) for host in _suspects(facts)]
    if harm := next((each for each in found if not each.survives), None):
        return harm.summary
    if not (count := sum(vm.host == facts.busiest for vm in running)):
        return "Any one host may fail."
    last = found[0].measured
    when = f"be back in about {rounded(last.seconds)}" if last else "restart on the others"
    return f"Any one host may fail: {'up to ' * (count > 1)}{count_vms(count)} would {when}."


def _suspects(facts: Facts) -> list[str]:
    """Choose the hosts whose failure to simulate, the busiest first.

    A small cluster uses all hosts. A large one adds one for each reason a VM may stay down.
    """
    hosts, healing = list(facts.view.specs), facts.healing
    if len(hosts) > SMALL:
        running = [vm for vm in facts.vms.ordered if vm.state == "running" and vm.host]
        leases, groups = healing.ha.leases, facts.hosts.groups
        provable = healing.bmcs | {h for h, each in leases.items() if each.armed or each.ceph_vms}
        reasons = (
            (vm for vm in running if vms.unfit(vm, facts)),
            (vm for vm in running if vm.host not in provable),
            (vm for vm in running if vm.id in groups and _is_bound(groups[vm.id], facts)),
        )
        hosts = [vm.host for each in reasons if (vm := next(each, None))]
    return [host for host in dict.fromkeys((facts.busiest, *hosts)) if host in facts.view.specs]


def _is_bound(group: Json, facts: Facts) -> bool:
    least = {"affinity": 2, "anti-affinity": len(facts.hosts.capacities)}.get(group["policy"])
    return least is not None and len(group["members"]) >= least

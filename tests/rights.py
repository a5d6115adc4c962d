"""Who may use which route of the console. A route that is missing here fails the tests."""

from bob.actions.registry import ACTIONS
from bob.web.visit import API
from tests.web import content, routes

ROLES = "admin", "department-admin", "project-admin", "member", "vm-operator", "auditor"
ADMIN, DEPARTMENT, MANAGERS, MEMBERS, OPERATORS, EVERYONE = (set(ROLES[:n]) for n in range(1, 7))
AUDITOR = {"auditor"}
# Paths and actions. Those with a * concern one project.
TABLE = (
    (EVERYONE, """/ /session /openapi.json /vms /vms/{vm}* /graphs/{kind}* /images /backups
        /backups/{subject}* /projects/{project}* /networks/{project}* /storage/{project}*
        /kubernetes/{project}* /account /requests /requests/{ticket}* /usage
        /usage.csv /tasks /tasks/{task}* change-password enroll-totp add-token revoke-token"""),
    (OPERATORS, """/vms/{vm}/console* vm-start* vm-stop* vm-restart* vms-start* vms-stop*
        vms-restart* revoke-device*"""),
    (MEMBERS, """/backups/{subject}/{backup}/files* /backups/{subject}/{backup}/download* /uploads
        /uploads/check launch vm-resize* vm-snapshot* vm-rollback* vm-delete-snapshot* vm-clone*
        vm-add-disk* vm-password* vm-delete* vm-open* vm-close* vm-add-nic* vm-remove-nic*
        vm-label* vms-delete* import-vm* add-image* delete-image* restore* open-backup* comment*
        withdraw* vm-forward* vm-unforward* add-lb* set-lb* route-lb* unroute-lb* remove-lb*
        add-firewall-rule* set-firewall-default* remove-firewall-rule* clear-firewall*
        connect-site* disconnect-site* add-device* vm-move-disk* add-bucket* remove-bucket* s3-keys*
        add-share* grow-share* snapshot-share* remove-share* add-k8s* scale-k8s* upgrade-k8s*
        remove-k8s* kubeconfig* vm-bind*"""),
    (MEMBERS - ADMIN, "request-quota"),
    (MANAGERS, "approve* refuse* add-role* remove-role*"),
    (MANAGERS | AUDITOR, "/people /audit /audit.csv"),
    (DEPARTMENT, "set-quota* add-project"),
    (ADMIN | AUDITOR, """/overview /wall /hosts /hosts/{host} /storage /services /alerts /users
        /what-if /incidents /tiers /metal /placement /vmware /vmware/vm /vmware/import /site"""),
    (ADMIN, """/actions/{name} vm-move maintain end-maintenance check-updates update balance
        add-tier attach-nas remove-tier set-storage-quota
        replace-disk scale restart-service silence end-silence control-operation back-up
        verify-backups drill grant-quota refuse-quota set-department-quota set-prices set-budget
        remove-budget set-approval remove-approval add-user disable-user enable-user remove-user
        reset-password set-email reset-totp require-totp add-directory remove-directory
        add-backup-target remove-backup-target schedule-backups add-alert-target
        remove-alert-target test-alerts vm-limit set-network-quota
        add-metal install-metal release-metal remove-metal set-host-group remove-host-group
        vm-order register-vcenter unregister-vcenter vmware-create vmware-start vmware-stop
        vmware-restart vmware-suspend vmware-migrate vmware-snapshot vmware-revert
        vmware-delete-snapshot vmware-rm vmware-import"""),
)  # fmt: skip
RIGHTS = {e.rstrip("*"): (roles, e[-1] == "*") for roles, names in TABLE for e in names.split()}
OWNED = "vm", "project", "task", "ticket", "backup", "upload", "image"


def body_of(name, role, things):
    values = things | {"vms": [things["vm"]], "request": things["ticket"], "subject": things["vm"]}
    fields = ACTIONS[name].model_fields.items()
    body = {key: values.get(key, "1") for key, each in fields if each.is_required()}
    if name.endswith("-role"):
        body |= {"project": things["project"], "user": "somebody"}
    if name == "add-token":
        body["role"] = role.replace("department", "project")
    return body


def violations(script, role, things, *, own):
    """Ask every route about one project's `things`, and yield each wrong response."""
    for method, path in routes():
        name = short = path.removeprefix(API)
        if (method, short) == ("DELETE", "/session"):
            continue
        body = {} if short == "/session" else None
        if short.removeprefix("/actions/") in ACTIONS:
            body = body_of(name := short.removeprefix("/actions/"), role, things)
        roles, concerns_project = RIGHTS[name]
        sees = own or role in ADMIN | AUDITOR
        target = path.format(**things, subject=things["vm"], host="n1", kind="vm", name="maintain")
        query = {"name": things["vm"]} if "graphs" in short or "uploads" in short else {}
        answer = script.ask(method, target, json=body, params=query | {"dry_run": True, "size": 1})
        status = answer.status_code
        if role not in roles or (concerns_project and not sees):
            is_right = status == (404 if role in roles else 403)
        else:
            is_right = status not in (401, 403, 429, 500) and (
                status != 404 or not concerns_project
            )
        leaks = [key for key in OWNED if not sees and things[key] in content(answer)]
        if leaks or not is_right:
            yield f"{role}, {method} {path}, {own=}: {status} {leaks} {answer.text[:150]!r}"

"""A department with its people, and clients that act as them."""

import base64
import hmac
import time
from contextlib import ExitStack, contextmanager
from functools import cached_property

import pytest
import requests

from bob.cloud.defaults import Size, ensure_size
from tests.directories import PASSWORD
from tests.lab import console, tiny_guest
from tests.lab.everyday import MARKS as EVERYDAY
from tests.lab.everyday import run
from tests.lab.harness import LONG, await_true
from tests.web import Script

MARKS = [*EVERYDAY[1:], pytest.mark.people]
QUOTA = "--cores", "8", "--memory", "8GB", "--disk", "40GB", "--addresses", "6"
TINY = {"image": "tiny", "memory": "128MB", "disk": "1GB"}
PATHS = {"keystone": "/v3", "nova": "/v2.1", "neutron": "/v2.0", "glance": "/v2", "cinder": "/v3"}


def code(secret):
    """The current code by RFC 6238, computed independently of Bob."""
    digest = hmac.digest(base64.b32decode(secret), int(time.time() // 30).to_bytes(8), "sha1")
    return f"{(int.from_bytes(digest[digest[-1] % 16 :][:4]) % 2**31) % 10**6:06}"


def eventually(condition, what):
    return await_true(condition, what=what, deadline=2 * LONG, interval=2)


class Company:
    def __init__(self, cloud, undo):
        self.cloud, self.undo, self.admin = cloud, undo, console.operator(cloud.lab)
        self.address = cloud.lab.sandbox.layout.machine_address
        self.place = self.admin.url, self.admin.http.verify
        self.projects, self.passwords = {}, {}
        self.http = requests.Session()
        self.http.trust_env, self.http.verify = False, self.place[1]

    def add_project(self, name, *words):
        self.undo.callback(self.cloud.bob, "project", "rm", name, "--yes", "--accept", "data-loss")
        self.projects[name] = self.cloud.asked("project", "add", name, *QUOTA, *words)["projects"][
            0
        ]["id"]
        self.admin.until("/people", lambda data, _: self.projects[name] in str(data["projects"]))

    def add_user(self, name, **fields):
        self.undo.callback(run, self.cloud, "user", "rm", name, "--yes")
        self.passwords[name] = self.admin.act("add-user", name=name, **fields)["secrets"][
            "password"
        ]

    @contextmanager
    def connected(self, name, directory, *words):
        """Yield what `bob directory add` has printed."""
        done = run(self.cloud, "directory", "add", name, *directory.options, *words, text=PASSWORD)
        assert done.returncode == 0, done.stderr
        try:
            yield done.stdout
        finally:
            self.cloud.bob("directory", "rm", name, "--yes")

    def login(self, user, **more):
        return {"user": user, "password": self.passwords.get(user, PASSWORD), **more}

    def script(self, user, **more):
        return Script(*self.place, **self.login(user, **more))

    def refusal(self, user, status=401, **more):
        return Script(*self.place).json("POST", "/session", status, json=self.login(user, **more))

    def bearer(self, token):
        made = Script(*self.place)
        made.http.headers["Authorization"] = f"Bearer {token}"
        return made

    def call(self, token, line, body=None):
        """Send a request like "GET nova/servers" to OpenStack."""
        method, target = line.split()
        service, _, path = target.partition("/")
        url = f"https://{self.cloud.shared}/{service}{PATHS[service]}/{path}"
        headers = {
            "X-Auth-Token": token,
            "OpenStack-API-Version": "compute 2.87" * (service == "nova") or None,
        }
        return self.http.request(method, url, json=body, headers=headers, timeout=LONG)

    def authenticate(self, project=None, **methods):
        scope = {"scope": {"project": {"id": self.projects[project]}}} if project else {}
        body = {"auth": {"identity": {"methods": [*methods], **methods}, **scope}}
        return self.call(None, "POST keystone/auth/tokens", body)

    def by_password(self, user, project=None, passcode=None):
        directory, _, name = user.rpartition("/")
        who = {"name": name, "domain": {"name": directory or "Default"}}
        second = {"totp": {"user": who | {"passcode": passcode}}} if passcode else {}
        return self.authenticate(
            project, password={"user": who | {"password": self.login(user)["password"]}}, **second
        )

    def by_api_token(self, token):
        _, ident, secret = token.split("_")
        return self.authenticate(application_credential={"id": ident, "secret": secret})

    def token(self, *given):
        return self.by_password(*given).headers["X-Subject-Token"]

    @cached_property
    def openstack(self):
        return self.cloud.openstack()

    def new_server(self):
        """The body with which Nova launches a tiny VM."""
        image, flavor = (
            tiny_guest.image(self.openstack),
            ensure_size(self.openstack, Size(1, 128, 1)),
        )
        return {
            "server": {
                "name": "by-api",
                "imageRef": image.id,
                "flavorRef": flavor.id,
                "networks": "none",
            }
        }

    def doctor(self):
        return run(self.cloud, "doctor", "-o", "json").stdout


@contextmanager
def founded(cloud):
    """A company with the project `store` in the department Sales."""
    with ExitStack() as undo:
        made = Company(cloud, undo)
        made.new_server()
        made.add_project("store", "--department", "Sales")
        yield made


def vm_id(script, name):
    found = script.until("/vms", lambda data, _: any(each["name"] == name for each in data["vms"]))
    return next(each["id"] for each in found["vms"] if each["name"] == name)

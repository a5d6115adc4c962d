"""Builds upstream's e2e suite from its Go modules, and stand-ins for its public images."""

import json
import re
import shutil
import subprocess
from pathlib import Path

from bob import paths
from bob.images import building, store
from bob.images.model import Recipe
from bob.images.recipes import Recipes
from bob.machine.caching import build_once
from bob.toolchain import golang
from bob.toolchain.children import Children
from bob.toolchain.kubernetes import SANDBOX
from bob.toolchain.model import Run
from bob.toolchain.progress import SILENT
from bob.toolchain.sources.build import BUILD_SECONDS, build_environment
from tests.lab.k8s import images

SOURCE_SUM = "h1:0TfljWbhEF5DBks+WFMSrvKfxBLo4vnZuqORjLMiyT4="
PROGRAMS = (
    "./test/images/agnhost",
    "./test/images/nonewprivs",
    "github.com/onsi/ginkgo/v2/ginkgo",
    "k8s.io/sample-apiserver",
)
TOOLS = "bash-static", "bind9-dnsutils", "netcat-openbsd", "iproute2", "procps", "wget"


def programs():
    """Return the directory with `e2e.test`, `PROGRAMS` and the images' files."""
    return build_once(paths.cache_dir() / "k8s-conformance" / SANDBOX, _compile, print)


def _compile(work, _):
    print(f"compiling the e2e suite of Kubernetes {SANDBOX}")
    compiler = golang.find((1, 24, 0), Run(SILENT, Children()), "e2e").program
    environment, source = build_environment(work) | {"GOGC": "400"}, work / "source"

    def go(*words, cwd=source):
        return subprocess.check_output(
            [compiler, *words], cwd=cwd, env=environment, timeout=BUILD_SECONDS
        )

    module = json.loads(go("mod", "download", "-json", f"k8s.io/kubernetes@v{SANDBOX}", cwd=work))
    assert module["Sum"] == SOURCE_SUM
    shutil.copytree(module["Dir"], source)
    # The module lacks its staging directory, whose parts are published as v0.MINOR.PATCH.
    text = (source / "go.mod").read_text()
    (source / "go.mod").write_text(
        re.sub(r"=> \./staging/src/(.*)", rf"=> \1 v0{SANDBOX[1:]}", text)
    )
    version = f"-ldflags=-s -X k8s.io/component-base/version.gitVersion=v{SANDBOX}"
    flags = "-mod=mod", "-trimpath", "-gcflags=all=-l -dwarf=false", version, "-o", f"{work}/"
    go("build", *flags, *PROGRAMS)
    go("test", "-c", "-vet=off", *flags, "./test/e2e")
    for each in ("agnhost/porter/localhost.*", "nautilus/html/*"):
        for file in (source / "test/images").glob(each):
            shutil.copy(file, work)
    shutil.copy(source / "test/utils/image/manifest.go", work)
    shutil.rmtree(source)


def tools():
    """Return the layers of Debian with the network tools that the tests call."""
    own = Recipes(extra=[Recipe(name="e2e", title="Network tools", base="base", packages=TOOLS)])
    return store.built(own.chain("e2e")) or building.build(own, ["e2e"], fresh=False, say=print)


def push_images(registry, work, etcd, catatonit):
    """Push the stand-ins under upstream's names and tags. `etcd` has the layers with etcd."""
    built = programs()

    def files(name, content, mode=0o755):
        for place, source in content.items():
            (file := work / name / "diff" / place).parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(source.read_bytes() if isinstance(source, Path) else source.encode())
            file.chmod(mode)
        return images.layer(work / name)

    def own(*names):
        return files(names[0], {each: built / each for each in names})

    (work / "agnhost/diff/uploads").mkdir(parents=True)
    (work / "agnhost/diff/agnhost-2").symlink_to("agnhost")
    agnhost = [
        *tools(),
        own("agnhost", "localhost.crt", "localhost.key", "data.json", "nautilus.jpg"),
    ]
    shell, init = images.busybox(work / "busybox"), files("init", {"catatonit": catatonit})
    # The shell of Debian's BusyBox drops variables with a dash in their name, which tests set.
    bash = files("bash", {"usr/local/bin/sh": tools()[-1].diff / "usr/bin/bash-static"})
    pages = "usr/local/apache2/htdocs"
    web = (
        [shell, init, files("web", {f"{pages}/index.html": "It works!\n"})],
        {"Cmd": ["/catatonit", "--", "httpd", "-f", "-h", f"/{pages}"]},
    )
    stand_ins = {
        "agnhost": (agnhost, {"Entrypoint": ["/agnhost"], "Cmd": ["pause"]}),
        "nautilus": (agnhost, {"Entrypoint": ["/agnhost"], "Cmd": ["test-webserver"]}),
        "jessie-dnsutils": (agnhost, {}),
        "busybox": ([shell, bash], {"Cmd": ["sh"]}),
        "httpd": web,
        "nginx": web,
        "pause": ([init], {"Entrypoint": ["/catatonit", "-P"], "User": "65535"}),
        "nonewprivs": ([files("nnp", {"nnp": built / "nonewprivs"}, 0o6755)], {"Cmd": ["/nnp"]}),
        "sample-apiserver": ([own("sample-apiserver")], {"Entrypoint": ["/sample-apiserver"]}),
        "etcd": (
            [etcd[0], files("etcd", {"usr/local/bin/etcd": etcd[1].diff / "usr/bin/etcd"})],
            {},
        ),
    }
    listed = re.findall(
        r'Config\{list\.(Promoter|Gc)\w+, "(.*)", "(.*)"\}', (built / "manifest.go").read_text()
    )
    for place, name, tag in (each for each in listed if each[1] in stand_ins):
        layers, settings = stand_ins[name]
        path = f"e2e-test-images/{name}" if place == "Promoter" else name
        images.push(registry, f"{path}:{tag}", layers, **settings, Labels={"tag": f"{name}:{tag}"})

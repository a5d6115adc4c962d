"""Container images for pods, made of local files."""

import json
import shutil
import subprocess

from bob.images import archive
from bob.images.manifest import ENVIRONMENT, digest_of, image_of
from bob.images.model import Recipe
from bob.images.registry import Registry
from bob.images.store import Layer


def layer(directory):
    """Pack `directory/diff`."""
    packed = archive.pack(directory / "diff", directory / "layer.tar.gz")
    return Layer("files", directory, packed, {"files": "1"})


def busybox(directory):
    """Return a layer with BusyBox."""
    root = directory / "diff"
    for each in ("bin", "etc", "tmp"):
        (root / each).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    subprocess.run(
        [shutil.copy("/bin/busybox", root / "bin"), "--install", root / "bin"], check=True
    )
    return layer(directory)


def push(registry, reference, layers, **settings):
    """Push the image NAME:TAG, with `settings` as in an OCI configuration."""
    recipe = Recipe(name="files", title="", debian="none", packages=["files"])
    image, (name, tag) = image_of(recipe, layers, "amd64"), reference.split(":")
    config = json.dumps(
        json.loads(image.config) | {"config": {"Env": ENVIRONMENT[:1], **settings}}
    ).encode()
    manifest, target = json.loads(image.manifest), Registry(registry)
    manifest["config"] |= {"size": len(config), "digest": digest_of(config)}
    for each in layers:
        target.send_blob(name, each.packed.digest, each.archive, name)
    target.send_blob(name, digest_of(config), config, name)
    target.put_manifest(name, tag, text := json.dumps(manifest).encode(), digest_of(text))

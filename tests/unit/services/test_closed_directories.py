"""With another Python than the workstation's, the agent writes bytecode for root alone."""

import subprocess
import sys

LIST = """
import os
from pathlib import Path
from bob.services.catalogue.catalogue import Folder
if os.getuid() == 0:
    os.setuid(65534)
print(*Folder(Path()).names())
"""


def test_another_user_can_list_the_catalogue(tmp_path):
    tmp_path.chmod(0o755)
    (tmp_path / "__pycache__").mkdir(mode=0)
    (tmp_path / "web").mkdir()
    (tmp_path / "web/service.yaml").touch()
    assert (
        subprocess.check_output([sys.executable, "-c", LIST], cwd=tmp_path, timeout=60) == b"web\n"
    )

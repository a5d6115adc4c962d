"""One worker of a campaign: `ha_worker.py LIBRARIES FIRST END STEP` tells a line per schedule."""

from __future__ import annotations

import json
import sys


def main(libraries: str, first: str, end: str, step: str) -> None:
    sys.path.append(libraries)  # behind PyPy's own, which has the only greenlets that it can use
    from tests.sim.computeha.ha_run import check
    from tests.sim.computeha.ha_world import Broken

    for seed in range(int(first), int(end), int(step)):
        fences, broken = 0, ""
        try:
            fences = check(seed).fences
        except Broken as error:
            broken = str(error)
        print(json.dumps({"seed": seed, "fences": fences, "broken": broken}), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

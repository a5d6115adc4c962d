"""The UPS's command on a host whose robot does not answer."""

from bob.errors import Temporary
from bob.power import __main__ as ups


def test_without_the_robot_ceph_stays_up_for_the_whole_grace_time(monkeypatch, tmp_path):
    def refuse(grace):
        raise Temporary("no quorum")

    done = []
    monkeypatch.setattr("sys.argv", ["power", "100"])
    monkeypatch.setattr(ups, "request", refuse)
    monkeypatch.setattr(ups, "HOME", str(tmp_path))
    monkeypatch.setattr(ups, "HOLD_FILE", str(tmp_path / "unit.d/hold.conf"))
    monkeypatch.setattr(ups, "attempt", lambda *argv, seconds: done.append(" ".join(argv)))
    monkeypatch.setattr(ups.guests, "shut_down", done.append)

    ups.main()

    assert f"--on-active={100 + ups.SKEW_SECONDS} " in done[0]
    stop = "systemctl stop --job-mode=replace-irreversibly nova-compute"
    assert done[1:] == ["systemctl daemon-reload", stop, 100]
    assert (tmp_path / "unit.d/hold.conf").read_bytes() == ups.HOLD

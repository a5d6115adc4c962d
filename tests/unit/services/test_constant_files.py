import pytest

from bob.services.constant_files import render_once


@pytest.mark.parametrize(
    ("text", "more", "once"),
    [
        ("plain", {}, True),
        ('{{ env "NOMAD_PORT_api" }} {{ env `NOMAD_IP_api` }}', {}, True),
        ('{{ key "config/_ca/internal" }}', {}, True),
        ('f"{{ key }}"', {"LeftDelim": "<<<<"}, True),
        ('{{ key "config/nova/params/workers" }}', {}, False),
        ('{{ env "A" }} {{ with nomadVar "nomad/jobs/nova" }}{{ .key }}{{ end }}', {}, False),
        ('{{ env "A" | key }}', {}, False),
        ('<<<< key "a" >>>>', {"LeftDelim": "<<<<"}, False),
        ('{{ key "config/_ca/internal" }}', {"ChangeMode": "signal"}, False),
        ("A=1", {"Envvars": True}, False),
        ("", {"SourcePath": "local/source"}, False),
    ],
)
def test_a_file_that_can_change_stays_watched(text, more, once):
    template = {"EmbeddedTmpl": text, "ChangeMode": "noop", "LeftDelim": "{{", **more}
    job = {"TaskGroups": [{"Tasks": [{"Templates": [template]}, {"Templates": None}]}]}
    with_file, without = render_once(job)["TaskGroups"][0]["Tasks"]
    assert with_file["Templates"][0].get("Once", False) is once
    assert without == {"Templates": None}

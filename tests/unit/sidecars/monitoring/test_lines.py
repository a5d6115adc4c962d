import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sidecars.monitoring.lines import normalize
from sidecars.runtime.influx import line

TEXT = st.text(' ,="\\\n#aé', max_size=8)


@settings(derandomize=True, deadline=None)
@given(TEXT, TEXT, st.floats() | st.integers(-(2**63), 2**63 - 1) | st.booleans())
def test_whatever_bob_writes_is_one_valid_point(tag, text, value):
    point = line("vm", {"name": tag}, {"text": text, "value": value}, 7).encode()
    assert normalize(point, "us", 0) == point.removesuffix(b"\n") + b"000\n"


def test_points_without_a_time_get_one():
    body = b'# note\n\nm a=1\r\n  m,t=x a="b 12",c=-1.5e3,d=T'
    assert normalize(body, "s", 9) == b'm a=1 9\nm,t=x a="b 12",c=-1.5e3,d=T 9\n'


@pytest.mark.parametrize(
    "text",
    ["m", "m a", "m a=", "m,t= a=1", 'm a="x', "m a=1 x", "m a=NaN", "m a=1 99999999",
     pytest.param("m" + "\\" * 70000 + " a=1", id="long")],
)  # fmt: skip
def test_an_invalid_line_is_named(text):
    with pytest.raises(ValueError, match="line 2"):
        normalize(f"m a=1\n{text}".encode(), "s", 0)

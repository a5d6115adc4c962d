import pytest

from bob import units


@pytest.mark.parametrize(
    ("size", "decimal", "binary"),
    [
        (0, "0 kB", "0 B"),
        (1000, "1 kB", "1000 B"),
        (4 * 2**30, "4.3 GB", "4 GiB"),
        (1_920_000_000_000, "1.9 TB", "1.7 TiB"),
        (-(2**29), "-537 MB", "-512 MiB"),
        (10**19, "10000 PB", "8882 PiB"),
    ],
)
def test_the_unit_names_its_base(size, decimal, binary):
    assert (units.decimal(size), units.binary(size)) == (decimal, binary)


@pytest.mark.parametrize(
    ("text", "of_a_drive", "of_a_vm"),
    [("2", 2e9, 2**31), ("2GB", 2e9, 2**31), (" 2 gib", 2**31, 2**31), ("0.5T", 5e11, 2**39)],
)
def test_gb_is_binary_only_for_vms(text, of_a_drive, of_a_vm):
    assert (units.parse(text, base=1000), units.parse(text, base=1024)) == (of_a_drive, of_a_vm)


@pytest.mark.parametrize("text", ["", "GB", "-1GB", "1e3", "2,5GB", "9" * 400])
def test_other_text_is_no_size(text):
    assert units.parse(text, base=1024) == 0

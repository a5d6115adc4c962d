"""What an import checks before its upload."""

import pytest

from bob.diskimages.appliance import Appliance
from bob.diskimages.hardware import Choices
from bob.errors import UsageError
from bob.vms.importing import Settings, check_distinct, vm_name

MAC = "00:50:56:00:00:01"


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("Web Server (1)", "web-server-1"),
        ("Büro-Süd", "buro-sud"),
        ("Straße Łódź Ærø", "strasse-lodz-aero"),
        ("Почта mail", "mail"),
        ("2019", "vm-2019"),
    ],
)
def test_a_name_keeps_its_letters(text, name):
    assert vm_name(text) == name


@pytest.mark.parametrize("text", ["Почта", "数据 2", "()"])
def test_a_name_without_latin_letters_is_asked_for(text):
    with pytest.raises(UsageError) as refusal:
        vm_name(text)

    assert "--name" in refusal.value.cure


@pytest.mark.parametrize(
    ("second", "settings", "message"),
    [
        (Appliance("db", ()), {"name": "one"}, "are for one VM"),
        (Appliance("WEB", ()), {}, "2 VMs would be named web"),
        (Appliance("db", (), macs=(MAC,)), {}, "2 VMs have the MAC address"),
    ],
)
def test_several_vms_share_no_name_and_no_address(second, settings, message):
    with pytest.raises(UsageError, match=message):
        check_distinct([Appliance("web", (), macs=(MAC,)), second], Settings(Choices(), **settings))

"""A computer without a system on the hosts' network: two disks, a NIC that boots, and a BMC."""

import shutil
import sys
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from bob.cloud import guest
from bob.machine.programs import run
from bob.sandbox.layout import BMC_PORT
from bob.sandbox.node_layout import address
from tests.contract.computeha import simulated_bmc
from tests.disks import sh

DISKS = {"root.qcow2": "5G", "data.qcow2": "64M"}
OVMF = (
    "-drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd "
    "-drive if=pflash,format=raw,file=variables"
)
# The BMC calls `chassis DEVICE get|set WHAT [VALUE]`. A daemon has its own session, which gets as
# much CPU as all hosts of the sandbox together unless its autogroup is nice.
CHASSIS = """\
#!/bin/sh
cd {folder}
off() {{ kill -9 $(cat pid) && rm pid && sleep 1; }} 2>/dev/null
on() {{
    nic= disk=,bootindex=1; [ "$(cat boot)" != pxe ] || nic=$disk disk=
    sparse=if=none,cache=unsafe,discard=unmap,detect-zeroes=unmap
    qemu-system-x86_64 -machine pc -accel tcg -m 2048 -display none -daemonize -pidfile pid \\
        {firmware} -serial file:console -device virtio-rng-pci \\
        -drive id=root,file=root.qcow2,$sparse -device virtio-blk-pci,drive=root$disk \\
        -drive id=data,file=data.qcow2,$sparse -device virtio-blk-pci,drive=data \\
        -netdev tap,id=lan,ifname={nic},script=no,downscript=no \\
        -device virtio-net-pci,netdev=lan,mac={mac},csum=off,gso=off,guest_csum=off$nic
    echo 19 >"/proc/$(cat pid)/autogroup"
}}
case "$2 $3 $4" in
    "get power ") kill -0 "$(cat pid)" && echo power:1 || echo power:0 ;;
    "get boot ") echo boot:default ;;
    "set power 1") kill -0 "$(cat pid)" || on ;;
    "set power 0" | "set shutdown "*) off ;;
    "set reset "*) off; on ;;
    "set boot "*) echo "$4" > boot ;;
esac 2>/dev/null
exit 0
"""


@dataclass(frozen=True)
class BareMachine:
    """The file `console` in its folder has what its system prints."""

    bmc: str
    mac: str
    folder: Path
    fingerprint: str = ""

    def power(self, *, on):
        run(str(self.folder / "chassis"), "0x20", "set", "power", str(int(on)))

    def is_blank(self, disk):
        empty = "driver=null-co,read-zeroes=on,size=0"
        script = f"qemu-img compare -qU --image-opts file.filename={disk} {empty} && echo blank"
        return "blank" in run("sh", "-c", f"cd {self.folder}; {script}; true")


@contextmanager
def bare_machine(layout, folder, *, modern):
    """Yield one that is off, with data on its disks: with UEFI and Redfish, or BIOS and IPMI."""
    place, nic = address(layout.slot, "mgmt", 252 - modern), f"bare{modern:d}"
    mac, chassis = f"52:54:00:ba:5e:0{modern:d}", folder / "chassis"
    within, switch = ("ip", "netns", "exec", layout.netns), ("ip", "-n", layout.netns)
    script = CHASSIS.format(folder=folder, nic=nic, mac=mac, firmware=OVMF * modern)
    folder.mkdir()
    chassis.write_text(script.replace("qemu-system", f"{' '.join(within)} qemu-system"))
    chassis.chmod(0o755)
    (folder / "boot").write_text("default\n")
    shutil.copy("/usr/share/OVMF/OVMF_VARS_4M.fd", folder / "variables")
    for name, size in DISKS.items():
        sh(folder, f"qemu-img create -f qcow2 {name} {size}; qemu-io -c 'write 30M 1M' {name}")
    run(*switch, "address", "add", f"{place}/24", "dev", "mgmt")
    run(*switch, "tuntap", "add", nic, "mode", "tap")
    run(*switch, "link", "set", nic, "master", "mgmt", "up")
    try:
        if modern:
            system = {"uuid": "27946b59-9e44-4fa7-8e91-f3527a1ef094", "name": str(chassis)}
            program = *within, sys.executable, "-m", "tests.lab.redfish_bmc"
            systems = [system | {"nics": [{"mac": mac}]}]
            with simulated_bmc.redfish(folder, place, 443, systems, program) as fingerprint:
                yield BareMachine(f"redfish://admin@{place}", mac, folder, fingerprint)
        else:
            host = f'  chassis_control "{chassis} 0x20"'
            with simulated_bmc.running(folder / "bmc", place, BMC_PORT, host, within):
                yield BareMachine(f"ipmi://admin@{place}", mac, folder)
    finally:
        run(str(chassis), "0x20", "set", "power", "0")
        run(*switch, "link", "delete", nic)
        run(*switch, "address", "del", f"{place}/24", "dev", "mgmt")


def uefi_image(folder):
    """Return Bob's Debian image, on a GPT disk that boots only by UEFI."""
    sh(
        folder,
        f"""qemu-img convert -O raw {guest.ensure(print)} uefi.raw
        mkdir -p esp/EFI/BOOT esp/loader/entries
        debugfs -R 'rdump /boot .' 'uefi.raw?offset=1048576'
        cp boot/vmlinuz-* esp/linux; cp boot/initrd.img-* esp/initrd
        cp /usr/lib/systemd/boot/efi/systemd-bootx64.efi esp/EFI/BOOT/BOOTX64.EFI
        printf 'linux /linux\\ninitrd /initrd\\noptions root=LABEL=root console=ttyS0 quiet' \\
          >esp/loader/entries/debian.conf
        truncate -s 64M esp.img; mformat -i esp.img ::; mcopy -s -i esp.img esp/* ::
        end=$(($(stat -c %s uefi.raw) / 512))
        cat esp.img >>uefi.raw; truncate -s +1M uefi.raw
        dd if=/dev/zero of=uefi.raw bs=1M count=1 conv=notrunc
        sgdisk -n 1:2048:$((end - 1)) -n 2:$end:+64M -t 2:ef00 uefi.raw""",
    )
    return folder / "uefi.raw"

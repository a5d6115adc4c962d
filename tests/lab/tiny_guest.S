# A guest of one boot sector, for QEMU's machine `pc`. It prints to the serial console, releases
# unplugged PCI devices, and obeys the power button. In between it halts.
        .code16
        .set COM1, 0x3f8
        .set PM_STATUS, 0x600
        .set PM_ENABLE, 0x602
        .set PM_CONTROL, 0x604
        .set POWER_BUTTON, 0x100
        .set POWER_OFF, 0x2000
        .set PCI_UNPLUGGED, 0xae04
        .set PCI_EJECT, 0xae08
        .set PCI_BUS, 0xae10

        xor %ax, %ax
        mov %ax, %ds
        cld
        mov $COM1, %dx
        mov $20, %cx
line:   mov $text, %si
letter: lodsb
        out %al, %dx
        cmp $'\n', %al
        jne letter
        loop line

        mov $PM_ENABLE, %dx
        mov $POWER_BUTTON, %ax
        out %ax, %dx
idle:   sti
        hlt                     # until the next tick of the BIOS timer
        mov $PCI_BUS, %dx
        xor %eax, %eax
        out %eax, %dx
        mov $PCI_UNPLUGGED, %dx
        in %dx, %eax
        mov $PCI_EJECT, %dx
        out %eax, %dx
        mov $PM_STATUS, %dx
        in %dx, %ax
        test $POWER_BUTTON, %ax
        jz idle
        mov $PM_CONTROL, %dx
        mov $POWER_OFF, %ax
        out %ax, %dx
        jmp idle

text:   .ascii "tiny guest is up\r\n"

# OpenStack's image check wants one partition.
        .org 446
        .byte 0x80, 0, 2, 0, 0x83, 0, 2, 0
        .long 1, 1
        .org 510
        .word 0xaa55

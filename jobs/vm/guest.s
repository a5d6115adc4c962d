# The default guest for a VM without a disk image: a boot sector that prints BOB-UP on the serial
# port at boot and for each line it receives. guest.b64 is assembled from this file with:
# as guest.s -o guest.o && ld -Ttext 0x7c00 --oformat binary guest.o -o guest && base64 guest
        .code16
        .globl _start
        .set    data, 0x3f8             # first serial port
        .set    status, 0x3fd
        .set    received, 0x01          # a byte has arrived
        .set    empty, 0x20             # a byte may be sent
_start: cli
        cld
        xorw    %ax, %ax
        movw    %ax, %ds
        movw    %ax, %ss
        movw    $_start, %sp
        # Replace the timer handler: on a headless VM the BIOS polls the serial port for keystrokes
        # on every tick, and would consume our input.
        movw    $tick, 4 * 8
        movw    %ax, 4 * 8 + 2
        sti
speak:  movw    $message, %si
next:   lodsb
        testb   %al, %al
        jz      listen
        movb    %al, %bl
full:   movw    $status, %dx
        inb     %dx, %al
        testb   $empty, %al
        jz      full
        movw    $data, %dx
        movb    %bl, %al
        outb    %al, %dx
        jmp     next
rest:   hlt                             # until the next timer tick (18 Hz)
listen: movw    $status, %dx
        inb     %dx, %al
        testb   $received, %al
        jz      rest
        movw    $data, %dx
        inb     %dx, %al
        cmpb    $'\n', %al
        jne     listen
        jmp     speak
tick:   pushw   %ax
        movb    $0x20, %al              # acknowledge the interrupt
        outb    %al, $0x20
        popw    %ax
        iret
message: .asciz "BOB-UP\r\n"
        .org    510
        .word   0xaa55                  # boot sector signature

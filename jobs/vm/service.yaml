title: A virtual machine by the qemu driver, the way ironic and inspector appliances run
driver: qemu
count: 1
packages:
  - {program: qemu-system-x86_64, name: qemu-system-x86}
ports: {console: dynamic}
access: {console: public}
check: {port: console, interval: 5}
parameters:
  disk_url: {type: text, default: "", pattern: "(https?://.+)?", title: "Where its disk is fetched from; empty for a tiny guest that answers on its console"}
  disk_checksum: {type: text, default: "", pattern: "(sha256:[0-9a-f]{64})?", title: "What the disk must be, empty for any"}
  memory: {type: integer, default: 128, minimum: 32, maximum: 1048576, unit: MiB}
  accelerator: {type: text, default: tcg, choices: [tcg, kvm], title: kvm where the processor has it}

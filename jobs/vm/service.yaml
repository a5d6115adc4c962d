title: "Example of the qemu driver: a VM without OpenStack"
driver: qemu
count: 1
packages:
  - {program: qemu-system-x86_64, name: qemu-system-x86}
ports: {console: dynamic}
access: {console: public}
check: {port: console, interval: 5}
parameters:
  disk_url: {type: text, default: "", pattern: "(https?://.+)?", title: "URL of its disk image; empty for a tiny guest that echoes on its console"}
  disk_checksum: {type: text, default: "", pattern: "(sha256:[0-9a-f]{64})?", title: "Checksum of the disk image; empty for none"}
  memory: {type: integer, default: 128, minimum: 32, maximum: 1048576, unit: MiB}
  accelerator: {type: text, default: tcg, choices: [tcg, kvm], title: kvm if the CPU supports it}

title: A Kubernetes worker without Kubernetes' own programs
base: debian
packages:
  - containerd
  - containernetworking-plugins
  - apparmor
  - catatonit
  - conntrack
  - iptables
  - nftables
  - nfs-common
  - e2fsprogs
  - xfsprogs
  - python3-grpcio
  - protobuf-compiler
remove:
  - etc/systemd/system/*.wants/rpcbind.*
  - etc/systemd/system/*.wants/nfs-client.target
  - etc/systemd/system/*.wants/apparmor.service
  - etc/systemd/system/*.wants/ssh.*
  - etc/systemd/system/*.wants/grub-common.service
  - etc/systemd/system/timers.target.wants/apt-*
files:
  # Without DNS, its retries take a fifth of an emulated CPU, whose clock follows the host's anyway.
  etc/systemd/system/systemd-timesyncd.service.d/k8s.conf: |
    [Unit]
    ConditionVirtualization=!qemu
  etc/systemd/resolved.conf.d/k8s.conf: |
    [Resolve]
    LLMNR=no
    MulticastDNS=no
  etc/cloud/cloud-init.disabled: ""
  etc/systemd/system/multi-user.target.d/k8s.conf: |
    [Unit]
    Wants=first-login.service k8s-worker.service
  etc/systemd/system/k8s-worker.service: |
    [Unit]
    Description=Join Kubernetes, as the user data says
    After=first-login.service systemd-networkd.service
    StartLimitIntervalSec=0

    [Service]
    Type=oneshot
    RemainAfterExit=yes
    Restart=on-failure
    RestartSec=5
    StandardError=journal+console
    ExecStartPre=-mount --mkdir -o ro -L config-2 /root/config-2
    ExecStart=sh /root/config-2/openstack/latest/user_data
  etc/systemd/system/containerd.service.d/k8s.conf: |
    [Service]
    ExecStart=
    ExecStart=containerd --config /etc/containerd/k8s.toml
  etc/containerd/k8s.toml: |
    version = 2

    [plugins."io.containerd.grpc.v1.cri"]
    sandbox_image = "localhost/pause:1"
    cni = {bin_dir = "/usr/lib/cni"}
    registry = {config_path = "/etc/containerd/certs.d"}

    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    options = {SystemdCgroup = true}

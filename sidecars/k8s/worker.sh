# Turns a VM of the worker image into a node. It is the VM's user data, and runs at every boot.
# Bob prepends NAME, PROVIDER_ID, ADDRESS, MTU, OWN_PODS, PODS, SERVER, CA, TOKEN, MIRROR, DRIVER,
# CSI_PROTO and CSI_PROGRAM.
set -eu
DNS=169.254.20.10 LOGIN=/var/lib/kubelet/kubeconfig UNITS=/run/systemd/system
NETWORKS=/run/systemd/network
mkdir -p /etc/cni/net.d /etc/containerd/certs.d/_default /var/lib/kubelet/plugins_registry \
  $NETWORKS/10-drive-0.network.d $NETWORKS/80-dhcp.network.d
install -d -m 700 /etc/k8s
cd /etc/k8s
printf %s "$CA" >ca.crt
printf %s "$CSI_PROTO" >csi.proto
printf %s "$CSI_PROGRAM" >csi.py

# All pods are on-link, and each worker answers ARP for its own, so no routes need distributing.
tee $NETWORKS/10-drive-0.network.d/pods.conf >$NETWORKS/80-dhcp.network.d/pods.conf <<END
[Network]
IPv4ProxyARP=yes
[Route]
Destination=$PODS
Scope=link
END
cat >$NETWORKS/05-pods.network <<END
[Match]
Name=cni0 veth*
[Link]
Unmanaged=yes
END
networkctl reload
ip address replace $DNS/32 dev lo
[ -d /proc/sys/net/bridge ] || modprobe br_netfilter
for each in /proc/sys/net/ipv4/neigh/*/proxy_delay; do echo 0 >"$each"; done
sysctl -qew net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 \
  net.ipv4.neigh.default.gc_thresh2=16384 net.ipv4.neigh.default.gc_thresh3=32768
nft -f - <<END
table ip bob
flush table ip bob
table ip bob {
  chain egress {
    type nat hook postrouting priority srcnat + 1
    ip saddr $OWN_PODS ip daddr != $PODS masquerade
  }
  chain metadata {
    type filter hook forward priority filter
    ip daddr 169.254.169.254 reject
  }
}
END
cat >/etc/cni/net.d/10-bob.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true, "mtu": $MTU,
   "ipam": {"type": "host-local", "subnet": "$OWN_PODS", "dataDir": "/run/cni/addresses"}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
[ -z "$MIRROR" ] || cat >/etc/containerd/certs.d/_default/hosts.toml <<END
[host."$MIRROR"]
capabilities = ["pull", "resolve"]
END

cat >bootstrap.yaml <<END
apiVersion: v1
kind: Config
clusters: [{name: own, cluster: {server: "$SERVER", certificate-authority: /etc/k8s/ca.crt}}]
users: [{name: own, user: {token: "$TOKEN"}}]
contexts: [{name: own, context: {cluster: own, user: own}}]
current-context: own
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
providerID: $PROVIDER_ID
authentication: {x509: {clientCAFile: /etc/k8s/ca.crt}}
rotateCertificates: true
serverTLSBootstrap: true
cgroupDriver: systemd
clusterDNS: [$DNS]
clusterDomain: cluster.local
resolvConf: /run/systemd/resolve/resolv.conf
kubeReserved: {cpu: 100m, memory: 384Mi}
shutdownGracePeriod: 30s
END
# Emulation makes containers take minutes to start, and each timer and statistic expensive.
OPTIONS='' GOGC=100
if [ "$(systemd-detect-virt)" = qemu ]; then
  OPTIONS=--housekeeping-interval=60s GOGC=300
  echo 'runtimeRequestTimeout: 10m' >>kubelet.yaml
  for each in /proc/[0-9]*/task/*; do echo 10000000 >"/proc/${each##*/}/timerslack_ns" || :; done
fi
cat >Corefile <<END
. {
  bind $DNS
  errors
  kubernetes cluster.local in-addr.arpa ip6.arpa {
    kubeconfig $LOGIN default-context
    pods insecure
    fallthrough in-addr.arpa ip6.arpa
  }
  forward . 127.0.0.53
}
END

# The pings end connections through a lost host or load balancer sooner than the default of 45 s.
unit() {
  cat >"$UNITS/$1.service" <<END
[Unit]
After=containerd.service
StartLimitIntervalSec=0
[Service]
ExecStart=$2
WorkingDirectory=/etc/k8s
Environment=HTTP2_READ_IDLE_TIMEOUT_SECONDS=10 HTTP2_PING_TIMEOUT_SECONDS=10 GOGC=$GOGC
Restart=always
RestartSec=2
OOMScoreAdjust=-999
${3-}
END
}
unit kubelet "kubelet --config=kubelet.yaml --hostname-override=$NAME --node-ip=$ADDRESS \
  --kubeconfig=$LOGIN --bootstrap-kubeconfig=/etc/k8s/bootstrap.yaml $OPTIONS" CPUWeight=300
unit kube-proxy "kube-proxy --kubeconfig=$LOGIN --hostname-override=$NAME --proxy-mode=nftables \
  --cluster-cidr=$PODS"
unit coredns "coredns -quiet" "CapabilityBoundingSet=CAP_NET_BIND_SERVICE
ProtectSystem=strict"
# The kubelet gives a plugin one second to register.
unit bob-csi "python3 csi.py $DRIVER $NAME" "ExecStartPre=protoc --python_out=. csi.proto
CPUWeight=1000"
# These three need the node to be registered, which it is once it has a serving certificate.
printf '[Path]\nPathExists=/var/lib/kubelet/pki/kubelet-server-current.pem\n' >$UNITS/joined.path
cat >$UNITS/joined.service <<END
[Unit]
Wants=kube-proxy.service coredns.service bob-csi.service
[Service]
ExecStart=true
RemainAfterExit=yes
END

if [ ! -e prepared ]; then
  if [ -b /dev/vda1 ]; then
    echo ,+ | sfdisk -q --no-reread --no-tell-kernel -N 1 /dev/vda
    partx -u /dev/vda
    resize2fs /dev/vda1
  fi
  # The image of a pod's sandbox, so that a worker needs no registry. containerd pins it by its name.
  tar -cf layer.tar -C /usr/bin -h catatonit
  sum=$(sha256sum layer.tar)
  cat >config.json <<END
{"architecture": "amd64", "os": "linux", "config": {"Entrypoint": ["/catatonit", "-P"], "User": "65535"},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:${sum%% *}"]}}
END
  echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' >manifest.json
  systemctl start containerd
  tar -cf - manifest.json config.json layer.tar | ctr -n k8s.io images import -
  sync
  touch prepared
fi
systemctl start --no-block kubelet joined.path

title: A Kubernetes control plane without Kubernetes' own programs
base: base
packages: [etcd-server, etcd-client, socat, python3-kubernetes, python3-keystoneauth1, python3-cryptography]
remove: [usr/bin/etcdctl, var/lib/etcd/*]

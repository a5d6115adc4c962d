title: Replicated container image registry
driver: raw_exec
logs: journal
count: {by_size: {"1": 1, "2": 2, "3": 3}}
stays: true
packages:
  - {program: docker-registry, name: docker-registry, disable: docker-registry.service}
ports: {registry: 8595, push: 8596, state: 8597}
access: {push: public}
check: {port: state, path: /health, interval: 5, timeout: 5}
update: {deadline: 3600}
parameters:
  anonymous_pulls: {type: boolean, default: false, title: "Serve pulls without a client certificate, for Docker daemons whose insecure-registries cover the nodes"}

title: A small cloud manager with a page that probes each cluster through its tunnel
driver: docker
count: {by_size: {"1": 1, "2": 2}}
# Its instances read what the manager's end on their host knows of clusters.
depends: [haproxy, mariadb, tunnel-end]
routed_by: haproxy
packages:
  - {program: docker, name: docker.io}
# Python with a driver for the database. Bob has a recipe for this image.
pull: osbase
ports: {http: dynamic}
check: {port: http, path: /health, restart_after: 60}
parameters:
  # mariadb makes a database and a user, both called like the service, for whoever shares a password with it.
  database_password: {type: text, secret: true, generate: password, shared_with: {mariadb: manager}}

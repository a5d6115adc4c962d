version: "2025.1"
debian: trixie
recipes:
  base:
    # Debian 13 installs adduser after the recipe's adduser.conf is written.
    files: {etc/dpkg/dpkg.cfg.d/keep: "force-confold\n"}
jobs:
  rabbitmq_major: 4
  transient_queues: quorum
  neutron_api: wsgi
  heat_migrations: alembic

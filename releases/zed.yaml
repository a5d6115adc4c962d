version: "2022.2"
debian: bookworm
end_of_life: 2024-04-30
recipes:
  ironic-agent:
    without: [ironic-python-agent] # Debian 12 does not have it
    wheels: {ironic-python-agent==9.1.1: 90f3dbfb904d47e0ca60a098a6f7946385e6f48a0d940ed191c25ba7176fd04f}
jobs:
  rabbitmq_major: 3
  transient_queues: mirrored
  neutron_api: eventlet
  inspection: external
  policies: legacy
  heat_migrations: sqlalchemy-migrate
upgrade:
  to: epoxy
  through: ["2023.1", "2024.1"]

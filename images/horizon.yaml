title: OpenStack Dashboard
base: osbase
packages: [openstack-dashboard]
users: {horizon: 42420}
user: horizon
# The package prepares what browsers load, for the place where users find it.
files:
  etc/openstack-dashboard/local_settings.d/_90_place.py: |
    WEBROOT = "/horizon/"
    FORCE_SCRIPT_NAME = "/horizon"
remove: [var/lib/openstack-dashboard/secret-key/.secret_key_store]

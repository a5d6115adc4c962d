title: "Base of the OpenStack images: uwsgi, database driver, oslo libraries"
base: base
packages:
  - uwsgi-core
  - uwsgi-plugin-python3
  - python3-pymysql
  - python3-memcache
  - python3-keystonemiddleware
  - python3-oslo.cache
  - python3-oslo.db
  - python3-oslo.messaging
  - python3-oslo.policy
  - python3-openstacksdk
  - python3-openstackclient
  - python3-rados
  - python3-rbd
version_of: python3-openstacksdk

version: "2025.1"
debian: trixie
recipes:
  base:
    # Debian 13 installs adduser after the recipe's adduser.conf is written.
    files: {etc/dpkg/dpkg.cfg.d/keep: "force-confold\n"}
  osbase:
    patches:
      # Every RPC call waits half a second before it looks for its reply, and a VM's start makes twenty.
      usr/lib/python3/dist-packages/oslo_messaging/_drivers/amqpdriver.py:
        time.sleep(0.5): time.sleep(min(0.003 + watch.elapsed() / 10, 0.5))
      # Python 3.13 leaves a socket's error in OpenSSL's queue (CPython gh-148594). Green threads share
      # that queue, so one broken connection would break all other TLS connections of the process.
      # After a timeout, the AMQP listener could spin without yielding, and hang the service.
      usr/lib/python3/dist-packages/eventlet/green/ssl.py:
        "                        raise IOClosed\n                    else:\n                        raise\n": |2
                                  raise IOClosed
                              else:
                                  raise
                          except OSError:
                              import ctypes
                              ctypes.CDLL("libcrypto.so.3").ERR_clear_error()
                              raise
jobs:
  rabbitmq_major: 4
  transient_queues: quorum
  neutron_api: wsgi
  heat_migrations: alembic
  inspection: built-in
  policies: secure-rbac

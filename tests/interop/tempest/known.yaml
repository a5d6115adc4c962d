# Failures that Bob's configuration does not cause: a pattern of test names, and the reason.
TestNetworkBasicOps.test_network_basic_ops: >-
  It pings the external network's gateway, and the sandbox has none. Its checks of the floating IP and of the project
  network come before that.

# Expected failures: a pattern of test names, and the reason.
TestNetworkBasicOps.test_network_basic_ops: >-
  It pings the external network's gateway, and the sandbox has none. Its checks of the floating IP and of the project
  network come before that.
AccountQuotas(Negative)?Test: >-
  They set an account's quota through Swift. No Keystone role is an admin of the gateway, and `bob storage quota` sets quotas.
AccountTest.test_list_no_account_metadata: Every project has a quota, which Swift's API shows as metadata.
ContainerNegativeTest.test_create_container_metadata_\w*exceeds: >-
  They need Swift's limits on metadata. The gateway has none by default, and would apply them to S3 too.
ContainerSyncMiddlewareTest: Ceph's gateway has no container sync.
ObjectTempUrlTest.test_get_object_using_temp_url_with_prefix: >-
  It signs the path from /v1 on. For a prefix, Ceph's gateway expects the whole path, with /swift.

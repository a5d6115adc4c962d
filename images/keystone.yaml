title: OpenStack Identity
base: osbase
packages: [keystone, python3-ldap, python3-ldappool]
users: {keystone: 42425}
user: keystone
remove: [etc/keystone/fernet-keys/*, etc/keystone/credential-keys/*, var/lib/keystone/*]

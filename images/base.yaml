title: Debian with Python and Kolla's start-up scripts
debian: release
packages: [python3, curl, dumb-init, sudo, perl] # perl: most images need it
version_of: base-files
users: {kolla: 42400}
files:
  etc/dpkg/dpkg.cfg.d/slim: |
    path-exclude=/usr/share/doc/*
    path-include=/usr/share/doc/*/copyright
    path-exclude=/usr/share/info/*
    path-exclude=/usr/share/lintian/*
    path-exclude=/usr/share/locale/*
    path-exclude=/usr/share/man/*
  # Packages look for their user with `adduser --system`, which must take Kolla's ids for such.
  etc/adduser.conf: |
    LAST_SYSTEM_UID=59999
    LAST_SYSTEM_GID=59999
  etc/sudoers.d/kolla: |
    Defaults:%kolla setenv
    %kolla ALL=(root) NOPASSWD: /usr/local/bin/kolla_set_configs
remove:
  - usr/share/doc/*/changelog*
  - usr/share/info/*
  - usr/share/lintian/*
  - usr/share/locale/*
  - usr/share/man/*

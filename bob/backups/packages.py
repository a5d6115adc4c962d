"""The Debian packages that backups install on a server on first use."""

RESTIC = ("restic", "openssh-client", "ca-certificates", "tzdata")
LOCAL_DISKS = ("python3-libnbd",)
FILE_RESTORE = ("python3-guestfs", "libguestfs-xfs")
ALL = (*RESTIC, *LOCAL_DISKS, *FILE_RESTORE)

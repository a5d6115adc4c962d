"""The Debian packages that a host installs when it first uses a NAS, an array or a DB device."""

NFS_CLIENT = ("nfs-common",)
ISCSI_INITIATOR = ("open-iscsi",)
PARTITIONING = ("fdisk",)
ALL = (*NFS_CLIENT, *ISCSI_INITIATOR, *PARTITIONING)

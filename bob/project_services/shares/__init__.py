"""NFS shares on CephFS. Each is a Cinder volume, exported by its project's gateway."""

title: MariaDB with Galera
base: base
packages: [mariadb-server, mariadb-backup, stunnel4] # stunnel4: state transfers by rsync over TLS
users: {mysql: 42434}
user: mysql
remove: [var/lib/mysql/*, etc/mysql/debian.cnf]
also: [mariadb-server]

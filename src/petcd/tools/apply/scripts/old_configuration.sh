# Prints the configuration file of a host of 0.5.0.
file=$(sed -n 's/^ETCD_CONFIG_FILE=//p' /etc/etcd/etcd.conf | tr -d '"')
[ ! -f "$file" ] || cat "$file"

"""Debian hosts with a real systemd and OpenSSH and no Python, on a private network. They need root.

    with running_hosts(tmp_path, 3, operator=True) as hosts:
        hosts["h1"].install(deb)
        hosts["operator"].run("ssh 10.0.0.1 systemctl start etcd")

Host `hN` has the address 10.0.0.N, and `operator` has 10.0.0.250. Root can log in from any host to
any other. The hosts change nothing on the machine, and reach no address outside their network.

* `network` starts and stops a set of hosts, and `host` controls one host and its volumes.
* `production` builds the production cluster, and `manual` finds the commands of the manual.
* `image` builds the file system that every host starts from.
* `keeper` and `boot.sh` create the namespaces, and remove the hosts when their owner exits.

`devtools.packaging` builds the packages to install, and `devtools.hosts` is `./dev hosts`.
"""

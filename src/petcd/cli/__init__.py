"""The commands: `etcd` (member, proxy, gateway), `etcdctl`, `etcdutl`, and `petcd` for all of them.

etcd  etcd_gateway  etcd_grpc_proxy              servers; `serving` runs them until a signal
etcdctl      ctl/ for API 3, ctl2/ for API 2
etcdutl      utl/
render       files for systemd
init         certificates and configurations; with init_actions and init_output
commands  flags  help_text  text_table           what the commands are made of
"""

DOOR = "PETCD_DOOR"
"""How commands beside this one are called when they are not on the PATH; `./dev` sets it."""

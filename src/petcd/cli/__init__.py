"""The command-line programs: `etcd`, `etcdctl`, `etcdutl` and `petcd`.

```
etcd                                    servers; `serving` runs them until a signal arrives
  etcd_member                           a member or a v2 proxy
  etcd_gateway  etcd_grpc_proxy         the subcommands
etcdctl                                 ctl/ has the v3 commands, ctl2/ the v2 commands
etcdutl                                 utl/ has its commands
petcd                                   aliases for the three programs above, plus:
  petcd_commands  petcd_runner          the command table; looks up and runs a subcommand
  keys/  recipes/                       tree, dump, load, diff; queue, topic, register
  init  init_actions  init_output       TLS certificates and member configuration
  render  config_render                 systemd files; confd templates
  backup/  recover/  migrate            backups, quorum recovery, migration checks
  doctor  usage/                        health checks; storage and traffic by prefix
  console  dns  compile                 web console, DNS server, mypyc build
framework/                              command lookup, flag parsing, help, shell completion
```

This package has the flags and the output. The logic of the commands is in `petcd.tools`.
"""

COMMAND_PREFIX_VARIABLE = "PETCD_COMMAND_PREFIX"
"""The name of an environment variable that holds a prefix for the example commands that petcd
prints.

The `./dev` script sets the variable, because in a source checkout petcd's programs are not on the
PATH, and the examples would not run without the prefix.
"""

"""The configuration of a member or proxy.

flag_table, flag                          declare every flag once; three sections are in
                                          discovery_flags, monitoring_flags and security_flags
command_line, environment, config_file    read the flags' strings from each source
flag_texts, flag_values                   store and parse the strings
feature_gates, fallbacks                  replace values as etcd does
checks, tls_checks                        validate the result
settings, auth_token, log_flags           build the typed `ServerConfig` that the server uses
"""

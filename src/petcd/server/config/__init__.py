"""The configuration of a member or proxy.

flag_table, flag                          declare every flag once; several sections are in the
                                          modules whose names end in _flags
command_line, environment, config_file    read the flags' strings from each source
sources                                   combines the three sources
flag_texts, flag_values                   store and parse the strings
password_sources, bcrypt_hashes           read and hash passwords
feature_gates, fallbacks                  replace values as etcd does
checks, tls_checks, protection            validate the result
settings, auth_token, log_flags           build the typed `ServerConfig` that the server uses
"""

"""Drop-in replacements for unmaintained etcd clients: `import petcd.compat.etcd3 as etcd3`."""

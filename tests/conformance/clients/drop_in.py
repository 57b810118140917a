"""Runs a script for `etcd3` on petcd.compat.etcd3: SCRIPT and its arguments."""

import runpy
import sys

import petcd.compat.etcd3

petcd.compat.etcd3.install()
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")

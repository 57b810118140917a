"""Prometheus metrics, most of them under etcd's names.

member_samples, store_samples, call_samples    define the metrics and read their values
  -> registry -> exposition                    render the Prometheus text format
collection                                     connects the metrics to a running member
"""

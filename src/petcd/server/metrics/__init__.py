"""Prometheus metrics, most of them under etcd's names.

member_samples, store_samples, call_samples,   define the metrics and read their values
overload_samples, process_samples
registry                                       renders the metrics at each scrape
collection                                     connects the metrics to a running member
chart_samples                                  samples the counters for the console's charts
"""

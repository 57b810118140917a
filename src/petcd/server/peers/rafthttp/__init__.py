"""The peer protocol. It is etcd's rafthttp, so petcd and etcd members can share a cluster.

network -> peer -> stream_writer, pipeline, snapshot_upload    sending
port_handler -> snapshot_sink -> incoming_file; stream_reader  receiving
messages, streams, stream_kind                                 wire formats
remote_requests, prober                                        non-Raft requests to members
context, events, url_picker, counters, append_stats            shared state
identity, errors, http_errors, responses                       headers and errors
"""

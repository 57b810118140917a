"""The peer protocol. It is etcd's rafthttp, so petcd and etcd members can share a cluster.

network -> peer -> stream_writer, pipeline, snapshot_upload    sending
port_handler -> snapshot_sink; stream_reader                   receiving
messages, streams                                              wire formats
remote_requests                                                non-Raft requests to members
"""

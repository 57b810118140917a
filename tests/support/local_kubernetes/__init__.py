"""Kubernetes on the loopback interface, for testing the Helm chart.

control_plane   the real kube-apiserver and kube-controller-manager, with kubectl and helm
kubelet         a stand-in that runs each pod's container as a local process
release         one installation of the chart, under write load
"""

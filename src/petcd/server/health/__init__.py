"""A member's side of the health model (`petcd.doctor`).

member_facts       what the member reports about itself, from the start of its process
disks              free space, self-repairs and old data, sampled on threads
unclean_starts     the record of the starts that followed a crash
client_certificates  the certificates that clients use, and that expire soon
backup_directory   the histories in the backup directory, and whether a restore could choose one
exit_notices       tells the peers why the member exits, and remembers what they have told it
open_pages         reads the other members' facts without a quorum or a login
doctor             examines the cluster for the member's console
"""

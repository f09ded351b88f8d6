# The settings of this node; "man conclave-server" lists all of them. Try a change before you start the node:
#
#     sudo -u conclave conclave server --config /etc/conclave/node.hcl --check

data_dir = "/var/lib/conclave"

# As it is, the node serves this machine alone, at 127.0.0.1. For a cluster, give all machines the lines below.

# The node listens at the address that its machine has in this network.
# network = "10.0.0.0/24"

# An empty node joins as soon as the file has a token of "conclave operator join-token".
# join {
#   addresses  = ["10.0.0.1:8210", "10.0.0.2:8210", "10.0.0.3:8210"]
#   token_file = "/etc/conclave/join-token"
#   wait       = true
# }

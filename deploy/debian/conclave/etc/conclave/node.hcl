# The settings of this node; "man conclave-server" lists all of them. Check a change before you start the node:
#
#     sudo -u conclave conclave server --config /etc/conclave/node.hcl --check

data_dir = "/var/lib/conclave"

audit {
  compress = true
}

# By default the node listens only on 127.0.0.1. For a cluster, use the lines below on all machines.

# The node listens at the address that its machine has in this network.
# network = "10.0.0.0/24"

# Clients check certificates of the pki engine for revocation over plain HTTP. The URL is that of your load balancer.
# pki {
#   address = ":8203"
#   url     = "http://pki.example.com"
# }

# An uninitialised node joins as soon as the file has a token from "conclave operator join-token".
# join {
#   addresses  = ["10.0.0.1:8210", "10.0.0.2:8210", "10.0.0.3:8210"]
#   token_file = "/etc/conclave/join-token"
#   wait       = true
# }

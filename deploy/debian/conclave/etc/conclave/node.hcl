# The settings of this node; "man conclave-server" lists all of them. Try a change before you start the node:
#
#     sudo -u conclave conclave server --config /etc/conclave/node.hcl --check

data_dir = "/var/lib/conclave"

# With 127.0.0.1 the node serves this machine alone. For a cluster, put in an address that the other machines reach.
api {
  address = "127.0.0.1:8210"
}

# For clients of Vault.
http {
  address = "127.0.0.1:8200"
}

peer {
  address = "127.0.0.1:8201"
}

gossip {
  address = "127.0.0.1:8202"
}

# For a cluster, too, and alike on all nodes: an empty node joins as soon as the file has a token of "conclave operator join-token".
# join {
#   addresses  = ["10.0.0.1:8210", "10.0.0.2:8210", "10.0.0.3:8210"]
#   token_file = "/etc/conclave/join-token"
#   wait       = true
# }

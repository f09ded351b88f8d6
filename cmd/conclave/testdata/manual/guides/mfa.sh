conclave auth enable userpass

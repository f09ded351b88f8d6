conclave kv put app/db password=s3cret

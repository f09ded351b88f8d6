feature: backups
setup:
  - 'root write sys/storage/raft/snapshot-auto/config/item {"storage_type": "aws-s3", "interval": "24h", "path_prefix": "a", "aws_s3_bucket": "backups", "aws_s3_region": "us-east-1", "aws_s3_endpoint": "$URL", "aws_s3_disable_tls": true, "aws_s3_force_path_style": true, "aws_access_key_id": "${SECRET:KEY_ID}", "aws_secret_access_key": "${SECRET:KEY}", "aws_session_token": "${SECRET:SESSION}"}'
exists: root read sys/storage/raft/snapshot-auto/config/item
remove: root delete sys/storage/raft/snapshot-auto/config/item
restore: external
skip:
  KEY_ID: a key ID gives no access, so scans need not know it

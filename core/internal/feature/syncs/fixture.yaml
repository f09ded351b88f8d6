feature: syncs
setup:
  - 'root write sys/connections/hook {"type": "webhook", "url": "$URL", "username": "a", "password": "a-long-enough-password"}'
  - 'root write sys/syncs/item {"source": "origin/app", "connection": "hook", "keep_deleted": true}'
exists: root read sys/syncs/item
remove: root delete sys/syncs/item
restore: external

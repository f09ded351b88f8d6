feature: quotas
setup:
  - 'root write sys/quotas/lease-count/item {"path": "origin", "max_leases": 100}'
exists: root read sys/quotas/lease-count/item
remove: root delete sys/quotas/lease-count/item
restore: access

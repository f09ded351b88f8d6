feature: insight and leak matching
setup:
  - 'root write sys/insight/owners/origin/app {"owner": "item"}'
exists: root read sys/insight/owners ~ item
remove: root delete sys/insight/owners/origin/app
restore: content
skip:
  disable: an owner stays for the next mount at its path, and gives no access

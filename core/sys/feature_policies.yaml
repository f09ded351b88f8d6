feature: policies
setup:
  - 'root write sys/policies/acl/item {"policy": "path \"origin/data/app\" { capabilities = [\"deny\"] }"}'
exists: root read sys/policies/acl/item
remove: root delete sys/policies/acl/item
restore: access
skip:
  token: it is only looked up or verified, and not stored

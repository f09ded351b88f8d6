feature: mounts
setup:
  - 'root write sys/policies/password/item {"policy": "length = 20\nrule \"charset\" { charset = \"abcdef\" }"}'
exists: root read sys/policies/password/item
remove: root delete sys/policies/password/item
restore: content

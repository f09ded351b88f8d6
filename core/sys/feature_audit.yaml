feature: audit log
setup:
  - 'root write sys/config/auditing/request-headers/item {"hmac": true}'
exists: root read sys/config/auditing/request-headers/item
remove: root delete sys/config/auditing/request-headers/item
restore: access

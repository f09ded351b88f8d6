feature: access reviews
setup:
  - 'root write identity/group/name/item {"add_entities": "staff/bob", "policies": "ann"}'
  - 'root read sys/access-review/grants {"search": "item"} ~ "id":"(?P<id>[^"]+)'
  - 'root write sys/access-review/confirm {"id": "$id", "note": "checked"}'
exists: root read sys/access-review/decisions ~ checked
remove: 'root write sys/access-review/confirm {"id": "$id", "note": "replaced"}'
restore: external

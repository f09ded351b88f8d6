feature: incidents
setup:
  - 'root write sys/incidents {"incident": {"target": {"kind": "identity", "name": "staff/bob"}, "why": "item", "since": "2000-01-01T00:00:00Z", "drill": true}} ~ "id":(?P<id>\d+)'
  - 'root write sys/incidents/$id/close {"note": "a drill"}'
exists: root read sys/incidents/$id
remove: root delete sys/incidents/$id
restore: external
skip:
  token: it is only looked up or verified, and not stored

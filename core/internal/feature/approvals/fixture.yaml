feature: approvals
setup:
  - 'root write sys/policies/acl/item {"policy": "path \"secret/data/held\" { capabilities = [\"create\"] control_group = { factor \"f\" { identity { group_names = [\"leads\"] approvals = 1 } } } }"}'
  - 'root write sys/control-group/offers/item {"approvers": "leads"}'
  - 'root write identity/group/name/requesters {"add_entities": "staff/bob", "policies": "item"}'
  - 'bob write secret/data/held {"data": {"key": "${SECRET:HELD}"}} ~ accessor=(?P<id>\S+)'
exists: root read sys/control-group/offers ~ item
remove: root delete sys/control-group/offers/item
restore: external
skip:
  HELD: no response shows the values of a held request, and scans know them once it is executed
show:
  - 'ann write sys/control-group/request {"accessor": "$id"}'

feature: partners
setup:
  - 'ann write sys/partners/item {"paths": ["origin/data/*"], "until": "10h", "purpose": "audit", "sponsor": "ann"} ~ token=(?P<token>\S+)'
exists: root read sys/partners/item ~ active
remove: root write sys/partners/item/end
restore: external
credential: $token read origin/data/app

feature: environments
given:
  - 'root write sys/projects/item {"mount": "origin"}'
  - 'root write sys/projects/item/protection/production {"approvers": "leads"}'
setup:
  - 'bob write sys/environments/item {"edits": [{"environment": "production", "name": "NEW_KEY", "value": {"text": "${SECRET:NEW_KEY}"}}]} ~ "request":"(?P<id>[^"]+)'
  - 'ann write sys/environments/item {"edits": [{"environment": "development", "name": "OWN_KEY", "personal": true, "value": {"text": "${SECRET:OWN_KEY}"}}]}'
exists: ann read sys/environments/item/development ~ OWN_KEY
remove: 'ann write sys/environments/item {"edits": [{"environment": "development", "name": "OWN_KEY", "personal": true, "unset": true}]}'
restore: external

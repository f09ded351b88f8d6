feature: alerts
setup:
  - 'root write sys/alerts/channels/item {"url": "$URL/${SECRET:URL_PATH}", "signing_key": "${SECRET:SIGNING_KEY}"}'
  - 'root write sys/alerts/channels/pager {"url": "$URL", "format": "pagerduty", "routing_key": "${SECRET:ROUTING_KEY}"}'
  - 'root write sys/alerts/channels/mail {"url": "smtp://127.0.0.1:1", "from": "a@example.com", "to": "b@example.com", "username": "a", "password": "${SECRET:PASSWORD}"}'
  - 'root write sys/alerts/channels/oauth {"url": "smtp://127.0.0.1:1", "from": "a@example.com", "to": "b@example.com", "oauth_token_url": "$URL", "oauth_client_id": "a", "oauth_client_secret": "${SECRET:OAUTH}"}'
exists: root read sys/alerts/channels/item
remove: root delete sys/alerts/channels/item
restore: external
skip:
  URL_PATH: scans know the whole URL
  secret_path: the name of a honeytoken is confidential, but is no credential

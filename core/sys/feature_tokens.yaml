feature: tokens, leases and response wrapping
setup:
  - 'ann write auth/token/create {"ttl": "1h"} ~ token=(?P<token>\S+)'
exists: 'root write auth/token/lookup {"token": "$token"}'
remove: 'root write auth/token/revoke {"token": "$token"}'
restore: token
credential: $token read auth/token/lookup-self
skip:
  token: it is only looked up or verified, and not stored

feature: share links
setup:
  - 'ann wrap sys/wrapping/wrap {"value": "${SECRET:SHARED}"} ~ token=(?P<token>\S+) accessor=(?P<accessor>\S+)'
exists: root read sys/wrapping/links ~ $accessor
remove: 'root write sys/wrapping/revoke {"accessor": "$accessor"}'
restore: token
credential: 'nobody write sys/wrapping/lookup {"token": "$token"}'
skip:
  SHARED: a link is opened without a login, which deletes its value; scans do not match it

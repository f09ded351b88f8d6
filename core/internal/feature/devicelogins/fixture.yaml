feature: logins through a browser
setup:
  - nobody write sys/device-login/start ~ "user_code":"(?P<code>[^"]+)
exists: 'ann write sys/device-login/lookup {"user_code": "$code"}'
remove: 'ann write sys/device-login/deny {"user_code": "$code"}'
restore: external
skip:
  device_code: it is only looked up or verified, and not stored
minutes: 10

feature: cluster and keys
setup:
  - 'root write sys/config/names {"names": "item.example.org"}'
  - 'root write sys/config/public-url {"url": "https://secrets.example.org"}'
exists: root read sys/config/names ~ item
remove: 'root write sys/config/names {"names": "other.example.org"}'
restore: external
skip:
  key: a key share is verified and wiped
  otp: it only masks a new root token, and ends with the ceremony

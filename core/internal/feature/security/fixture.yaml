feature: security profile
setup:
  - 'root write sys/security-profile {"exceptions": "pki-wildcards:item"}'
exists: root read sys/security-profile ~ item
remove: 'root write sys/security-profile {"exceptions": []}'
restore: external

feature: users, MFA and suspensions
setup:
  - root write sys/identity/off/item
exists: root list sys/identity/off/ ~ item
remove: root delete sys/identity/off/item
restore: external
skip:
  mfa_payload: it is only looked up or verified, and not stored
  mfa_request_id: it is only looked up or verified, and not stored
  links: they are sent by e-mail, and not stored

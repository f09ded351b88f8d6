feature: compliance rules
setup:
  - 'root write sys/rules {"text": "rule \"item\" {\npaths = [\"origin/*\"]\nmin_length = 20\n}"}'
exists: root read sys/rules/rule/item
remove: root delete sys/rules/rule/item
restore: access

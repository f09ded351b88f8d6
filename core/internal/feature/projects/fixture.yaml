feature: projects
setup:
  - 'root write sys/projects/item {"mount": "origin"}'
exists: root read sys/projects/item
remove: root delete sys/projects/item
restore: access

version: 2
updates:
  # An update must not raise the Go version in go.mod: the workflows do not switch to a newer toolchain.
  - package-ecosystem: gomod
    directories: [/, /cmd/conclave-keeper]
    schedule:
      interval: weekly
    groups:
      # Consensus and storage libraries get a pull request each, because our workarounds and formats depend on their behaviour.
      libraries:
        update-types: [minor, patch]
        exclude-patterns:
          - github.com/hashicorp/raft*
          - github.com/hashicorp/memberlist
          - github.com/hashicorp/go-msgpack*
          - github.com/cockroachdb/pebble*
          - go.etcd.io/bbolt
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
  - package-ecosystem: docker
    directory: /
    schedule:
      interval: monthly

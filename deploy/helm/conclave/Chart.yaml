apiVersion: v2
name: conclave
description: A secrets store that is replicated with Raft
type: application
# "make release" puts its version into both.
version: 0.7.0
appVersion: 0.7.0
# The pause before a pod stops needs no shell from this version on.
kubeVersion: ">=1.30.0-0"
home: https://github.com/conclave-secrets/conclave

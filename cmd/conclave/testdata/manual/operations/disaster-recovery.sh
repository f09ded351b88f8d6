# dev: --dir cluster
grep -Eo "conclave-share-[A-Za-z0-9_-]+" cluster/dev.json >shares
before() { STDIN=shares; }

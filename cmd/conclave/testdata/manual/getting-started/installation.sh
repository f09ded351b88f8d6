# needs: ssh-keygen sha256sum
ssh-keygen -q -N '' -t ed25519 -f release
echo 'a release' >conclave.tar.gz
sha256sum conclave.tar.gz >SHA256SUMS
ssh-keygen -Y sign -f release -n conclave-release SHA256SUMS

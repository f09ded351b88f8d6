// Package testhost boots Debian machines with a real systemd, as containers of systemd-nspawn. They share this machine's /usr
// through an overlay, so they download nothing and change nothing outside. It needs Linux and root.
//
// Invariant: everything runs in mount, network and PID namespaces that the test binary has created for itself. So no packet leaves
// them, and all machines and mounts disappear with the test, even if it is killed. Only their empty control groups remain then.
//
// Start at Isolate, and then at Network.Add.
package testhost

// Package hosts tests the Debian package under a real systemd: the service's start and restarts, the manual's production page on five
// machines, and the walkthrough with an upgrade from the last release. The shard "process" runs it. Package testhost has the machines.
package hosts

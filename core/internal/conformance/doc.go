// Package conformance is the test suite for the rules that hold across features. It walks the catalogue, and takes each entry through
// restores, a restored copy, a move, disabling, a suspension, an incident, a deny, leader changes and faulty responses. It
// also searches for routes that achieve what a generated policy forbids, and tries each safeguard on each entry.
//
// Its oracle is the state of the counterpart, such as a stand-in for AWS, or a real request. A new engine or auth method needs a
// manifest, one fixture in engines_test.go or auth_test.go, and its relations in safeguards_test.go.
// A feature of sys/ has its fixture.yaml; see featurefixture_test.go.
// Start at world_test.go.
package conformance

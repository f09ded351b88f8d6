// Package optional names the gRPC metadata that marks a request which the SDK sends on its own initiative.
package optional

// Header marks a request that the application has not asked for, such as the lookup of its token. A node rejects it rather than
// spend a use of a token or a secret ID that has a use limit.
const Header = "x-conclave-optional"

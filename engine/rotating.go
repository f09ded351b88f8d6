package engine

// RotationCounts counts rotated credentials, by whether the last step has succeeded.
type RotationCounts struct{ Well, Failing int }

// Rotating is a Backend that rotates credentials.
type Rotating interface {
	CountRotations(c *Call) (RotationCounts, error)
}

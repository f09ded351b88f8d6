package runcmd

import (
	"bytes"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

// A previousPassword is a static role's password from before its last rotation.
type previousPassword struct {
	value    client.Value
	graceEnd time.Time
}

// previousPasswordOf returns the previous password in the response of a static role, or nil if that is no longer valid.
func previousPasswordOf(answer *client.Answer, received time.Time) (*previousPassword, error) {
	var response struct {
		Previous *struct {
			Password string `json:"password"`
			TTL      int64  `json:"ttl"`
		} `json:"previous"`
	}
	if err := answer.Decode(&response); err != nil {
		return nil, fmt.Errorf("reading the grace period of the previous password: %w", err)
	}
	if response.Previous == nil {
		return nil, nil
	}
	grace := time.Duration(response.Previous.TTL) * time.Second
	return &previousPassword{value: client.Text(response.Previous.Password), graceEnd: received.Add(grace)}, nil
}

// expiryOf returns the earliest time at which a static role may revoke the password of an earlier read. It returns zero if that
// password is still current, or if f is not from a static role.
func (f fetched) expiryOf(earlier fetched) time.Time {
	password := earlier.data["password"].Reveal()
	switch {
	case !f.rotated || bytes.Equal(password, f.data["password"].Reveal()):
		return time.Time{}
	case f.previous != nil && bytes.Equal(password, f.previous.value.Reveal()):
		return f.previous.graceEnd
	}
	return f.received
}

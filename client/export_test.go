package client

import "time"

// ShortenDefaultTimeout makes a client without a Timeout behave as if the default were d.
func ShortenDefaultTimeout(c *Client, d time.Duration) { c.config.Timeout = d }

package main

import "github.com/conclave-secrets/conclave/server"

// unsealSettings say how a node opens itself.
var unsealSettings = []setting{
	{key: "unseal.key_file", value: "FILE", usage: "have the node open itself after a restart, with the key in this file (32 random bytes, also as base64 or hex); keep it off the data directory's disk", set: text(func(c *server.Config) *string { return &c.Unseal.KeyFile })},
}
